import { read } from '../../../config/read.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { checkInteger, optionError } from '../../../base/option-checks.ts';
import { textToBytes } from '../../../base/text.ts';
import { hexToBytes } from '../../../expression/built-in-functions.ts';
import type { DeviceProtocol } from '../api/device.ts';
import { findDeviceByName } from '../gateway/frame-items.ts';
import { greetingBytesMax, type Modem, type ModbusPlan } from '../network/modbus/modbus-plan.ts';
import { createModbusProtocol } from '../network/modbus/modbus-protocol.ts';
import { registersToBlocks, resolveRegisters } from '../network/modbus/register-table.ts';
import { type ListenerSettings, modbusFields, serialFields } from './options.ts';

/**
 * Validates the options of a Modbus listener, and derives its protocol and its polling schedule. Throws
 * `invalid-options`.
 *
 * A unit is one Modbus device on a connection, addressed by its unit id. A modem dials in to the node, identifies
 * itself by its first bytes (the greeting), and has units behind it. The option `units` alone is represented as one
 * modem with an empty name and greeting.
 */
export function planModbus(
  options: ListenerSettings,
  isSerial: boolean,
): { readonly protocol: DeviceProtocol; readonly polls: ModbusPlan } {
  const { registers: rows = {}, ...timing } = read(modbusFields, options, { allowsUnknown: true });
  const { everyMs, answerMs, blockMax } = timing;
  if (options.protocol !== undefined) {
    throw new ClusterError('invalid-options', 'option protocol: Modbus takes registers instead');
  }
  const isRtu = isSerial || options.rtu === true;
  const modems = readModems(options, isRtu);
  const registers = resolveRegisters(rows, blockMax);
  // The standard requires a gap of 3.5 characters of 11 bits, and 1.75 ms at high baud rates.
  const { baud } = read(serialFields, options, { allowsUnknown: true });
  const gapMs = options.gapMs ?? (isSerial ? Math.max(2, Math.ceil(38_500 / baud)) : 0);
  const polls = { modems, blocks: registersToBlocks(registers, blockMax), everyMs, answerMs, gapMs, isRtu };
  return { protocol: createModbusProtocol(registers, blockMax), polls };
}

function readModems({ units, modems }: ListenerSettings, isRtu: boolean): readonly Modem[] {
  if (modems !== undefined && (units !== undefined || Object.keys(modems).length === 0)) {
    throw optionError('option modems', "give it instead of units, such as { dtu1: { 1: 'meter/m1' } }", modems);
  }
  const entries = Object.entries(modems ?? { '': units ?? {} });
  const seenDevices = new Set<string>();
  const list = entries.map(([name, deviceByUnit]): Modem => {
    const option = modems === undefined ? 'option units' : `option modems.${name}`;
    // The size that `seenDevices` must have afterwards, unless a device is listed twice.
    const expectedSize = seenDevices.size + Object.keys(deviceByUnit).length;
    for (const device of Object.values(deviceByUnit)) seenDevices.add(device);
    if (Object.keys(deviceByUnit).length === 0 || seenDevices.size < expectedSize) {
      throw optionError(option, "give each unit id its own device, such as { 1: 'meter/m1' }", deviceByUnit);
    }
    const greeting = modems === undefined ? emptyBytes : readGreeting(name);
    return { name, greeting, units: readUnits(option, deviceByUnit, isRtu) };
  });
  checkGreetings(list);
  return list;
}

function readUnits(option: string, deviceByUnit: Readonly<Record<string, string>>, isRtu: boolean): Modem['units'] {
  return Object.entries(deviceByUnit).map(([unit, name]) => {
    // On a serial line, id 0 is the broadcast address, to which no unit responds.
    checkInteger(`an id in ${option}`, Number(unit), isRtu ? 1 : 0, 255);
    const device = findDeviceByName(name);
    if (device === undefined) throw optionError(`${option}.${unit}`, 'give product/id', name);
    return { unit: Number(unit), device };
  });
}

function readGreeting(name: string): Uint8Array {
  const greeting = /^hex:(?:[\da-f]{2})+$/i.test(name) ? hexToBytes(name.slice(4)) : textToBytes(name);
  if (greeting.length > 0 && greeting.length <= greetingBytesMax) return greeting;
  throw optionError('option modems', `give greetings of 1 to ${greetingBytesMax} bytes, as text or as hex:0a1b`, name);
}

/** A greeting has no terminator, so none may be a prefix of another. */
function checkGreetings(modems: readonly Modem[]): void {
  const sorted = modems
    .map(({ name, greeting }) => ({ name, text: String.fromCharCode(...greeting) }))
    .toSorted((one, other) => (one.text < other.text ? -1 : 1));
  for (const [index, { name, text }] of sorted.entries()) {
    const next = sorted[index + 1];
    if (next?.text.startsWith(text) !== true) continue;
    throw new ClusterError('invalid-options', `option modems: ${next.name} begins with ${name}; change one greeting`);
  }
}
