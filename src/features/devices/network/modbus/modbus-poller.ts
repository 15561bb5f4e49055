/**
 * Modbus devices send nothing by themselves, so the node polls them and turns their registers into reports. A unit is
 * one device on a connection, addressed by its unit id. A block is a range of registers that one request reads. A modem
 * is a peer that dials in to the node and names itself by its first bytes, the greeting.
 */
import { after, type CancelTimer, type MonotonicMs } from '../../../../base/clock.ts';
import { ClusterError } from '../../../../base/errors.ts';
import type { Connection, ConnectionHandlers } from '../../../../io/transport/connections.ts';
import type {
  DisconnectReason,
  DecodedItem,
  DeviceClient,
  DeviceClientHandlers,
  DeviceRef,
  TransportMessage,
} from '../../api/device.ts';
import type { WaitingCommand } from '../clients/command-box.ts';
import type { ComponentContext } from '../clients/component-context.ts';
import { type ModbusFailure, ModbusLine } from './modbus-line.ts';
import type { Modem, ModbusPlan } from './modbus-plan.ts';
import { blankMessage, type ModbusMessage } from './modbus-protocol.ts';
import { type FailedBlock, readBlocks, type Reading } from './read-blocks.ts';
import type { RegisterBlock } from './register-table.ts';

export interface PollerOptions {
  readonly plan: ModbusPlan;
  readonly modem: Modem;
  /** This node has opened the connection. Otherwise a modem has dialed in, and may reconnect to any node. */
  readonly isDialed?: boolean;
  readonly allows: DeviceClient['allows'];
  /** Called once when the poller ends, with the reason. */
  readonly onEnd: (why: string) => void;
}

interface PolledUnit {
  readonly unit: number;
  readonly device: DeviceRef;
  /** When the next poll is due. */
  dueAt: MonotonicMs;
  /** The number of consecutive polls that returned no value. */
  misses: number;
  /** The last poll got no response at all. */
  isSilent: boolean;
  /** The blocks of the plan, split into the parts that this unit accepts. */
  blocks: readonly RegisterBlock[];
  /** The error messages of the last poll, so that a repeated error is not logged again. */
  faults: readonly string[];
}

/**
 * Polls the Modbus units behind one connection, and runs their commands between the polls. To the gateway it is a
 * client that carries all these units.
 *
 * One loop (`#runLoop`) sends all requests, so only one is in flight. After `failedPollsMax` polls without a value, a
 * unit is reported offline and polled less often. If all units have stopped responding, the poller closes the
 * connection.
 */
export class ModbusPoller implements DeviceClient {
  readonly clientId: string;
  readonly remote: string;
  /** The greeting of a modem. It serves as the user name, so that each modem has its own quotas. */
  readonly user: string | undefined;
  /** Modbus has no subscriptions, so a device's commands go to the client that last reported for it. */
  readonly takesOver = true;
  /**
   * The gateway lets a pooled client report a device offline even if the device's session is at another node. That is
   * right if this node has dialed the connection. A modem, however, may have reconnected to another node, and its dead
   * connection here must not take its units offline there.
   */
  readonly isPooled: boolean;
  readonly allows: DeviceClient['allows'];
  /** The handlers to which the owner of the connection must forward its events. */
  readonly events: ConnectionHandlers = {
    onBytes: (bytes) => this.#line.receive(bytes),
    onDrain: () => undefined,
    onClosed: () => this.reason('lost', 'the device has closed the connection'),
  };
  readonly #context: ComponentContext;
  readonly #plan: ModbusPlan;
  readonly #line: ModbusLine;
  readonly #units: readonly PolledUnit[];
  readonly #commands = new Map<TransportMessage, WaitingCommand>();
  readonly #onEnd: (why: string) => void;
  /** The handlers of the gateway. Undefined before `listen` and after the poller has ended. */
  #handlers: DeviceClientHandlers | undefined;
  #cancelPollTimer: CancelTimer | undefined;
  #isWorking = false;

  constructor(context: ComponentContext, connection: Connection, options: PollerOptions) {
    const { plan, modem, allows, onEnd, isDialed = false } = options;
    this.isPooled = isDialed;
    this.user = modem.name === '' ? undefined : modem.name;
    this.clientId = this.user ?? connection.remote;
    this.remote = connection.remote;
    this.allows = allows;
    this.#context = context;
    this.#plan = plan;
    this.#onEnd = onEnd;
    this.#line = new ModbusLine(context.clock, connection, plan);
    const state = { dueAt: context.clock.now(), misses: 0, isSilent: false, blocks: plan.blocks, faults: [] };
    this.#units = modem.units.map(({ unit, device }) => Object.assign({ unit, device }, state));
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
    void this.#runLoop();
  }

  send(message: TransportMessage): Promise<void> {
    if (this.#handlers === undefined) {
      return Promise.reject(new ClusterError('unavailable', `${this.remote} has disconnected`));
    }
    return new Promise((resolve, reject) => {
      this.#commands.set(message, { message, resolve, reject });
      void this.#runLoop();
    });
  }

  withdraw(message: TransportMessage): boolean {
    this.#commands.get(message)?.reject(new ClusterError('unavailable', 'the line was busy'));
    return this.#commands.delete(message);
  }

  /**
   * Called when the gateway wants to disconnect a device. That usually leaves the line open, because the other units
   * still use it. It closes only if the listener stops, or if another connection has taken over all units of a modem.
   */
  close(reason: DisconnectReason): void {
    if (reason === 'stopping') this.reason(reason, 'the listener stops');
    else if (reason === 'taken-over' && !this.isPooled) this.reason(reason, 'another connection has all its units');
  }

  reason(end: DisconnectReason, why: string): void {
    const handlers = this.#handlers;
    if (handlers === undefined) return;
    this.#handlers = undefined;
    this.#cancelPollTimer?.();
    this.#line.close();
    handlers.onClosed(end);
    this.#onEnd(why);
  }

  /** Alternates between commands and polls, so that neither starves. */
  async #runLoop(): Promise<void> {
    if (this.#isWorking) return;
    const { clock } = this.#context;
    this.#isWorking = true;
    this.#cancelPollTimer?.();
    while (this.#handlers !== undefined) {
      const [command] = this.#commands.values();
      if (command !== undefined) await this.#runCommand(command);
      const next = this.#units.reduce((first, unit) => (unit.dueAt < first.dueAt ? unit : first));
      if (next.dueAt <= clock.now()) await this.#poll(next);
      else if (command === undefined) {
        this.#cancelPollTimer = clock.setTimer(next.dueAt, () => void this.#runLoop());
        break;
      }
    }
    this.#isWorking = false;
  }

  async #poll(unit: PolledUnit): Promise<void> {
    const { everyMs, answerMs } = this.#plan;
    const { device } = unit;
    const { properties, failures, blocks } = await this.#read(unit, unit.blocks);
    unit.faults = this.#reportFailures(unit, failures, unit.faults);
    const hasValues = Object.keys(properties).length > 0;
    // `#read` splits a block that the unit refuses into smaller ones. Keep the split only if the poll returned values.
    // A unit that is starting up may refuse everything, and would then be polled register by register forever.
    if (hasValues) unit.blocks = blocks;
    unit.misses = hasValues ? 0 : unit.misses + 1;
    unit.isSilent = !hasValues && failures.every(({ kind }) => kind === 'silent');
    // Poll a dead unit less often, so that its timeouts do not block the line for the others.
    const backoffMs = unit.misses >= failedPollsMax ? 10 * answerMs : 0;
    // Keep the fixed interval, but never schedule the next poll in the past or before the backoff has ended.
    unit.dueAt = after(unit.dueAt, Math.max(everyMs, this.#context.clock.now() + backoffMs - unit.dueAt));
    if (hasValues) await this.#deliver({ kind: 'report', device, properties });
    else if (this.#units.every(({ misses, isSilent }) => misses >= failedPollsMax && isSilent)) {
      this.reason('silent', 'no unit answers');
    } else if (unit.misses === failedPollsMax) await this.#deliver({ kind: 'offline', device });
  }

  /**
   * Runs the `job` that the protocol has encoded for a command: its writes, and then its reads, which form the reply.
   */
  async #runCommand(command: WaitingCommand): Promise<void> {
    const { job }: ModbusMessage = command.message;
    this.#commands.delete(command.message);
    const target = this.#units.find(
      ({ device }) => device.id === job?.device.id && device.product === job.device.product,
    );
    if (job === undefined || target === undefined) {
      command.reject(new ClusterError('unavailable', 'no unit is this device'));
      return;
    }
    this.#context.counters.sent += 1;
    for (const request of job.writes) {
      const response = await this.#line.request(target.unit, request);
      if ('why' in response) {
        command.reject(failureToError(response));
        return;
      }
    }
    const { properties, failures } = await this.#read(target, job.reads);
    this.#reportFailures(target, failures, []);
    const [failure] = failures;
    // A confirmed write has succeeded, even if the register cannot be read back.
    if (failure !== undefined && job.writes.length === 0) {
      command.reject(failureToError(failure));
      return;
    }
    command.resolve();
    await this.#deliver({
      kind: 'reply',
      device: job.device,
      commandId: job.commandId,
      success: true,
      output: properties,
    });
  }

  #read({ unit }: PolledUnit, blocks: readonly RegisterBlock[]): Promise<Reading> {
    return readBlocks((request) => this.#line.request(unit, request), blocks);
  }

  /** Counts each failure, and logs those that are not in `alreadyLogged`. Returns their messages. */
  #reportFailures(
    { unit }: PolledUnit,
    failures: readonly FailedBlock[],
    alreadyLogged: readonly string[],
  ): readonly string[] {
    if (this.#handlers === undefined) return alreadyLogged;
    return failures.map(({ block: { area, address, count, registers }, why }) => {
      const name = registers.length === 1 ? ` (${registers[0]?.name})` : '';
      const text = `unit ${unit}, ${area} ${address} to ${address + count - 1}${name}: ${why}`;
      if (alreadyLogged.includes(text)) this.#context.counters.requestsFailed += 1;
      else this.#context.reportRefusal('requestsFailed', this.remote, text);
      return text;
    });
  }

  /** Passes an already decoded item to the gateway. The protocol of a Modbus listener only unwraps it. */
  async #deliver(item: DecodedItem): Promise<void> {
    const message: ModbusMessage = { ...blankMessage, item };
    this.#context.counters.received += 1;
    await this.#handlers?.onMessage(message);
  }
}

const failedPollsMax = 3;

function failureToError({ why, kind }: ModbusFailure): ClusterError {
  return new ClusterError(kind === 'silent' ? 'deadline-exceeded' : 'rejected', why);
}
