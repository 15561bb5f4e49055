import { after, type CancelTimer, type MonotonicMs } from '../../../../core/clock.js';
import { ClusterError } from '../../../../core/errors.js';
import type { Connection } from '../../../../io/transport/connections.js';
import type {
  ClientEnd,
  DecodedItem,
  DeviceClient,
  DeviceClientHandlers,
  DeviceRef,
  TransportMessage,
} from '../../api/device.js';
import type { WaitingCommand } from '../clients/command-box.js';
import type { ComponentContext } from '../clients/component-context.js';
import { type ModbusFailure, ModbusLine } from './modbus-line.js';
import { blankMessage, type ModbusMessage } from './modbus-protocol.js';
import type { RegisterBlock } from './register-table.js';
import { hasBits, readValue } from './register-values.js';

/** What is polled, and how often. */
export interface ModbusPlan {
  readonly units: readonly { readonly unit: number; readonly device: DeviceRef }[];
  readonly blocks: readonly RegisterBlock[];
  readonly everyMs: number;
  readonly answerMs: number;
}

interface Unit {
  readonly unit: number;
  readonly device: DeviceRef;
  dueAt: MonotonicMs;
  /** Polls in a row without an answer. */
  misses: number;
}

/** Polls the units behind one Modbus TCP connection, and runs their commands between the polls. */
export class ModbusPoller implements DeviceClient {
  readonly clientId: string;
  readonly remote: string;
  readonly user: undefined = undefined;
  readonly takesOver = true;
  readonly isPooled = true;
  readonly #context: ComponentContext;
  readonly #plan: ModbusPlan;
  readonly #line: ModbusLine;
  readonly #units: readonly Unit[];
  readonly #commands = new Map<TransportMessage, WaitingCommand>();
  readonly #onEnd: (why: string) => void;
  #handlers: DeviceClientHandlers | undefined;
  #cancelRest: CancelTimer | undefined;
  #isWorking = false;

  constructor(context: ComponentContext, connection: Connection, plan: ModbusPlan, onEnd: (why: string) => void) {
    this.clientId = connection.remote;
    this.remote = connection.remote;
    this.#context = context;
    this.#plan = plan;
    this.#onEnd = onEnd;
    this.#line = new ModbusLine(context.clock, connection, plan.answerMs);
    this.#units = plan.units.map(({ unit, device }) => ({ unit, device, dueAt: context.clock.now(), misses: 0 }));
    connection.listen({
      onBytes: (bytes) => {
        if (this.#line.receive(bytes) !== undefined) this.#end('protocol', 'the answer is not Modbus TCP');
      },
      onDrain: () => undefined,
      onClosed: () => this.#end('lost', 'the device has closed the connection'),
    });
  }

  allows(): boolean {
    return true;
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
    void this.#work();
  }

  send(message: TransportMessage): Promise<void> {
    if (this.#handlers === undefined) {
      return Promise.reject(new ClusterError('unavailable', `${this.remote} has disconnected`));
    }
    return new Promise((resolve, reject) => {
      this.#commands.set(message, { message, resolve, reject });
      void this.#work();
    });
  }

  withdraw(message: TransportMessage): boolean {
    this.#commands.get(message)?.reject(new ClusterError('unavailable', 'the line was busy'));
    return this.#commands.delete(message);
  }

  /** The line stays open for the other units when one of them is disconnected. */
  close(end: ClientEnd): void {
    if (end === 'stopping') this.#end(end, 'the listener stops');
  }

  #end(end: ClientEnd, why: string): void {
    const handlers = this.#handlers;
    if (handlers === undefined) return;
    this.#handlers = undefined;
    this.#cancelRest?.();
    this.#line.close();
    handlers.onClosed(end);
    this.#onEnd(why);
  }

  /** Commands and polls take turns, so that neither waits for ever. */
  async #work(): Promise<void> {
    if (this.#isWorking) return;
    const { clock } = this.#context;
    this.#isWorking = true;
    this.#cancelRest?.();
    while (this.#handlers !== undefined) {
      const [command] = this.#commands.values();
      if (command !== undefined) await this.#run(command);
      const next = this.#units.reduce((first, unit) => (unit.dueAt < first.dueAt ? unit : first));
      if (next.dueAt <= clock.now()) await this.#poll(next);
      else if (command === undefined) {
        this.#cancelRest = clock.setTimer(next.dueAt, () => void this.#work());
        break;
      }
    }
    this.#isWorking = false;
  }

  async #poll(unit: Unit): Promise<void> {
    const { blocks, everyMs, answerMs } = this.#plan;
    const { device } = unit;
    const { properties, failure } = await this.#read(unit.unit, blocks);
    const hasValues = Object.keys(properties).length > 0;
    unit.misses = failure?.isSilent === true && !hasValues ? unit.misses + 1 : 0;
    // A dead unit must not take the line from the others.
    const restMs = unit.misses >= missesMax ? 10 * answerMs : 0;
    unit.dueAt = after(unit.dueAt, Math.max(everyMs, this.#context.clock.now() + restMs - unit.dueAt));
    if (hasValues) await this.#tell({ kind: 'report', device, properties });
    else if (this.#units.every(({ misses }) => misses >= missesMax)) this.#end('silent', 'no unit answers');
    else if (unit.misses === missesMax) await this.#tell({ kind: 'offline', device });
  }

  async #run(command: WaitingCommand): Promise<void> {
    const { job }: ModbusMessage = command.message;
    this.#commands.delete(command.message);
    const found = this.#units.find(
      ({ device }) => device.id === job?.device.id && device.product === job.device.product,
    );
    if (job === undefined || found === undefined) {
      return command.reject(new ClusterError('unavailable', 'no unit is this device'));
    }
    this.#context.counters.sent += 1;
    for (const request of job.writes) {
      const answer = await this.#line.ask(found.unit, request);
      if ('why' in answer) return command.reject(failureToError(answer));
    }
    const { properties, failure } = await this.#read(found.unit, job.reads);
    // A confirmed write has succeeded, also if the register cannot be read.
    if (failure !== undefined && job.writes.length === 0) return command.reject(failureToError(failure));
    command.resolve();
    await this.#tell({
      kind: 'reply',
      device: job.device,
      commandId: job.commandId,
      success: true,
      output: properties,
    });
  }

  /** A refused block does not cost the others. */
  async #read(
    unit: number,
    blocks: readonly RegisterBlock[],
  ): Promise<{ properties: Record<string, unknown>; failure: ModbusFailure | undefined }> {
    const values: [string, unknown][] = [];
    let failure: ModbusFailure | undefined;
    for (const { area, address, count, registers } of blocks) {
      const answer = await this.#line.ask(unit, Uint8Array.of(readCodes[area], address >> 8, address & 0xff, 0, count));
      if (!('why' in answer) && answer.length === 1 + (hasBits(area) ? Math.ceil(count / 8) : 2 * count)) {
        for (const register of registers) {
          values.push([register.name, readValue(register, answer.subarray(1), address)]);
        }
        continue;
      }
      failure = 'why' in answer ? answer : { why: 'the answer has a wrong length', isSilent: false };
      if (this.#handlers !== undefined) {
        this.#context.report(
          'requestsFailed',
          this.remote,
          `unit ${unit}, ${area} ${address} to ${address + count - 1}: ${failure.why}`,
        );
      }
      if (failure.isSilent) break;
    }
    return { properties: Object.fromEntries(values), failure };
  }

  async #tell(item: DecodedItem): Promise<void> {
    const message: ModbusMessage = { ...blankMessage, item };
    this.#context.counters.received += 1;
    await this.#handlers?.onMessage(message);
  }
}

const missesMax = 3;
const readCodes = { coil: 1, discrete: 2, holding: 3, input: 4 } as const;

function failureToError({ why, isSilent }: ModbusFailure): ClusterError {
  return new ClusterError(isSilent ? 'deadline-exceeded' : 'rejected', why);
}
