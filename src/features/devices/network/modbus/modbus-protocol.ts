import { emptyBytes } from '../../../../base/bytes.ts';
import type { DecodedItem, DeviceCommand, DeviceProtocol, DeviceRef, TransportMessage } from '../../api/device.ts';
import { noHeaders } from '../framing/topic-line.ts';
import { type RegisterBlock, registersToBlocks } from './register-table.ts';
import { type Register, valueToRequest } from './register-values.ts';

/** The requests of one command. After a write, the registers are read again. */
export interface ModbusJob {
  readonly device: DeviceRef;
  readonly commandId: string;
  readonly writes: readonly Uint8Array[];
  readonly reads: readonly RegisterBlock[];
}

/**
 * A message between the poller and the gateway. A Modbus response cannot be decoded without its request, so the poller
 * decodes it and passes the result as `item`. A command travels as `job`.
 */
export interface ModbusMessage extends TransportMessage {
  readonly item?: DecodedItem;
  readonly job?: ModbusJob;
}

/** Placeholders for the fields that a `ModbusMessage` does not use. */
export const blankMessage: TransportMessage = { topic: '', payload: emptyBytes, qos: 0, headers: noHeaders };

/**
 * Creates the device protocol of a Modbus listener from its table of registers. It translates the commands `read` and
 * `write` into Modbus requests, which the poller (`ModbusPoller`) sends. `blockMax` is the max number of registers in
 * one request.
 */
export function createModbusProtocol(registers: readonly Register[], blockMax: number): DeviceProtocol {
  const byName = new Map(registers.map((register) => [register.name, register]));
  return {
    name: 'modbus',
    decode: (message: ModbusMessage) => message.item ?? [],
    findCommandTarget: () => undefined,
    encode: (device, command) => {
      const requests = planRequests(byName, command, blockMax);
      if (typeof requests === 'string') return { fault: 'payload-invalid', why: requests };
      const message: ModbusMessage = { ...blankMessage, job: { device, commandId: command.id, ...requests } };
      return message;
    },
  };
}

function planRequests(
  byName: ReadonlyMap<string, Register>,
  command: DeviceCommand,
  blockMax: number,
): Pick<ModbusJob, 'writes' | 'reads'> | string {
  const values = findValues(command, [...byName.keys()]);
  if (values === undefined) {
    return 'a Modbus device has the commands read, with a list of names, and write, with an object of values';
  }
  const writes: Uint8Array[] = [];
  const registers: Register[] = [];
  for (const [name, value] of values) {
    const register = byName.get(name);
    if (register === undefined) return `the table of registers does not have ${name}`;
    registers.push(register);
    if (command.name === 'read') continue;
    const request = register.write ? valueToRequest(register, value) : `${name} does not have write: true`;
    if (typeof request === 'string') return request;
    writes.push(request);
  }
  return { writes, reads: registersToBlocks(registers, blockMax) };
}

/**
 * Returns `[name]` for each property to read, or `[name, value]` for each one to write. Returns `undefined` for any
 * other command.
 */
function findValues(
  { name, input }: DeviceCommand,
  allNames: readonly string[],
): readonly (readonly [string, unknown?])[] | undefined {
  const names = input ?? allNames;
  if (Array.isArray(names)) return name === 'read' ? names.map((one) => [String(one)]) : undefined;
  return name === 'write' && typeof names === 'object' ? Object.entries(names) : undefined;
}
