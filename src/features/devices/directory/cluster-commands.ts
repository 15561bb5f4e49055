import { toMonotonicMs } from '../../../base/clock.ts';
import { findDataError } from '../../../base/data.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { PushQueue } from '../../../base/collections/push-queue.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { endsInTime, sleep, within } from '../../../base/time/waiting.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import type { DeviceCommandOptions, DeviceCommandOutcome } from '../api.ts';
import { findReplyMsMin, movingMessage, reconnectGraceMs, subscribeGraceMs } from '../api/machine/reconnect-grace.ts';
import { type Claim, isEndedByCluster } from '../machine/presence.ts';
import { isRecent } from './awaited-devices.ts';
import { callErrorToOutcome, canBeQueued, failure, isUnreachable, gatewayErrorToOutcome } from './command-outcome.ts';
import { CommandSender, explainAbsence } from './command-sender.ts';
import type { ScopedFilter } from './device-info.ts';
import { checkFilter, listDevices, type ListSources } from './device-lists.ts';
import { nameToRef } from './device-name.ts';
import type { DeviceRecord, OutgoingCommand } from './device-record.ts';
import type { Holders } from './holders.ts';
import type { Owners } from './directory-calls.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { HeldDevice, HeldDevices } from './held-devices.ts';
import { beginNote } from './note-command.ts';
import { commandOptions } from '../api/device-options.ts';

/** A command with validated options. */
export interface CommandPlan {
  /** The command itself, as it is sent to the device's node. */
  readonly order: OutgoingCommand;
  /** How long the command stays queued for an offline device. If undefined, it is not queued. */
  readonly keepMs: number | undefined;
  readonly signal: AbortSignal | undefined;
  /** The account that issued the command. */
  readonly by: string | undefined;
}

/** A command that may wait for its device until `giveUpAt`. `number` orders the commands of this node. */
type Command = Pick<CommandPlan, 'order' | 'signal'> & Readonly<Record<'number' | 'giveUpAt' | 'deadlineAt', number>>;

/** Where a device is: by the `claim` in its record, or at the node `holder` that has reported it. */
interface DeviceLocation {
  readonly claim?: Claim | undefined;
  readonly holder?: string;
}

interface WaitingCommand extends Command {
  /** True if a query of the nodes has not found the device since the command began to wait. */
  wasAbsent: boolean;
  resolve(outcome: DeviceCommandOutcome | Promise<DeviceCommandOutcome>): void;
}

/** The commands that wait for one device, oldest first, and the outcome of those that give up. */
interface WaitQueue {
  readonly commands: WaitingCommand[];
  unsent: DeviceCommandOutcome;
  /** The results of the polls of the record, and of each query of the nodes that has found the device. */
  readonly locations: PushQueue<DeviceLocation>;
}

/** Option key for the account that issued a command. It is a symbol, so external input cannot contain it. */
export const commandedBy: unique symbol = Symbol('commanded by');

/** Options of a command that a node issues on behalf of an account. */
export type OptionsWithIssuer = DeviceCommandOptions & { readonly [commandedBy]?: string | undefined };

/** The outcome of a bulk command for one device. */
export type NamedOutcome = DeviceCommandOutcome & { readonly device: string };

const concurrentCommandsMax = 128;
/** Delays between the reads of a device's record while commands wait for its return. */
const pollBackoff = { backoffMs: 250, backoffMaxMs: 1000 };
/** A command that is not refused within this time counts as sent, so the next ones need not await its reply. */
const refusalMsMax = 1000;
const unconfirmedMessage = 'the device may have reconnected, but was not reached in time';

/** Validates a command and its options. Throws `invalid-options` or `invalid-value`. */
export function planCommand(
  name: string,
  input: unknown,
  options?: OptionsWithIssuer,
  method = 'devices.command',
): CommandPlan {
  const { timeoutMs, wait: waitMode, ifOffline, keepMs, signal } = commandOptions.read(method, options);
  if (typeof name !== 'string' || name === '' || name.length > 128) {
    throw optionError('name', 'give the name of a command, of 1 to 128 characters', name);
  }
  const dataError = findDataError(input);
  if (dataError !== undefined) {
    throw new ClusterError('invalid-value', `the input of command ${name}: ${dataError.why}`, {
      details: { reason: 'invalid' },
    });
  }
  const order = { name, input, wait: waitMode, timeoutMs };
  return { order, keepMs: ifOffline === 'keep' ? keepMs : undefined, signal, by: options?.[commandedBy] };
}

/**
 * Sends commands from callers on this node to any device of the cluster, and queues them for offline devices.
 *
 * A command for a device that is connected to this node goes to it directly, unless it may be queued. Otherwise the
 * device's directory record is read from the node that owns it. The record says where the device is connected, and has
 * the queued commands and their outcomes.
 *
 * If the cluster itself has just disconnected the device, a command waits for its return, within its timeout. It also
 * waits briefly for a device that has just connected, and may not have subscribed yet.
 *
 * A record can lag behind a new connection, so a command fails as `offline` only after a query of the nodes themselves.
 */
export class ClusterCommands {
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #holders: Holders;
  readonly #sources: ListSources;
  readonly #localDevices: HeldDevices;
  readonly #sender: CommandSender;
  readonly #queues = new Map<string, WaitQueue>();
  #commandCount = 0;

  constructor(context: DirectoryContext, owners: Owners, holders: Holders, localDevices: HeldDevices) {
    this.#context = context;
    this.#owners = owners;
    this.#holders = holders;
    this.#sources = { context, owners, holders };
    this.#localDevices = localDevices;
    this.#sender = new CommandSender(context, holders);
  }

  /** Sends a command and records its outcome in the history. Never rejects. */
  send(name: string, plan: CommandPlan): Promise<DeviceCommandOutcome> {
    const { order, by } = plan;
    const recordInHistory = beginNote(this.#context, name, {
      name: order.name,
      input: order.input,
      by,
      node: this.#context.self.name,
    });
    const outcome = this.#checkAndSend(name, plan);
    if (recordInHistory !== undefined) void outcome.then(recordInHistory);
    return outcome;
  }

  async #checkAndSend(name: string, plan: CommandPlan): Promise<DeviceCommandOutcome> {
    const { products } = this.#context;
    const original = plan.order;
    const checked = products.find(nameToRef(name).product)?.checkCommand(original.name, original.input);
    if (checked?.isRefused === true) return failure('invalid', checked.why ?? original.name);
    const order = checked === undefined ? original : { ...original, input: checked.value };
    const { keepMs, signal } = plan;
    const deadlineAt = this.#context.clock.now() + order.timeoutMs;
    const giveUpAt = deadlineAt - findReplyMsMin(order.timeoutMs);
    const sending =
      keepMs === undefined
        ? this.#send(name, { order, signal, number: (this.#commandCount += 1), giveUpAt, deadlineAt })
        : this.#sendOrEnqueue(name, order, keepMs, signal);
    // Only the read of the record can fail, and the command has not been sent then.
    return sending.catch((error: unknown) => failure('unreachable', withoutCode(errorText(error))));
  }

  async #sendOrEnqueue(
    name: string,
    order: OutgoingCommand,
    keepMs: number,
    signal: AbortSignal | undefined,
  ): Promise<DeviceCommandOutcome> {
    const { claim, kept: queuedCommands = [] } = await this.#read(name);
    // A new command must not overtake the queued ones.
    if (queuedCommands.length > 0) return this.#enqueue(name, order, keepMs);
    const outcome = await this.#sender.send(name, claim, order, signal);
    return canBeQueued(outcome) && signal?.aborted !== true ? this.#enqueue(name, order, keepMs) : outcome;
  }

  /** `holder` is a node that has just taken a command for the device. It is tried before the record, which may hang. */
  async #send(name: string, command: Command, holder?: string): Promise<DeviceCommandOutcome> {
    const { order, signal } = command;
    if (this.#queues.has(name)) return this.#wait(name, command);
    const localDevice = this.#localDevices.find(name);
    const directOutcome =
      holder === undefined
        ? localDevice && (await this.#sendLocally(localDevice, order, signal))
        : await this.#sender.sendTo(holder, name, order, signal);
    if (directOutcome !== undefined) return this.#waitIfNotReady(name, command, directOutcome);
    const { claim } = await this.#read(name);
    if (this.#queues.has(name)) return this.#wait(name, command);
    // If the read has left no time to wait, the sender still finds a device that has returned.
    const canWait = this.#context.clock.now() < command.giveUpAt;
    if (canWait && claim?.session === undefined && claim !== undefined && this.#isAwaited(claim)) {
      return this.#wait(name, command, explainAbsence(name, claim));
    }
    const outcome = await this.#sender.send(name, claim, order, signal);
    return isMoving(outcome) || claim?.session !== undefined ? this.#waitIfNotReady(name, command, outcome) : outcome;
  }

  /** Lets a command that a connected device has not got wait, if the device is leaving or has only just arrived. */
  async #waitIfNotReady(name: string, command: Command, outcome: DeviceCommandOutcome): Promise<DeviceCommandOutcome> {
    if (isMoving(outcome)) return this.#wait(name, command);
    const { clock } = this.#context;
    const waitLeftMs = command.giveUpAt - clock.now();
    if (!canBeQueued(outcome) || waitLeftMs <= 0) return outcome;
    // The device's node may have stopped since the command was sent. Without the record, the outcome stands.
    const claim = (await within(clock, waitLeftMs, this.#read(name)).catch(() => undefined))?.claim;
    if (claim === undefined) return outcome;
    if (this.#isAwaited(claim)) return this.#wait(name, command, explainAbsence(name, claim));
    const graceLeftMs = Math.min(subscribeGraceMs, claim.sinceMs + subscribeGraceMs - clock.wallMs());
    if (!isUnreachable(outcome) || claim.session === undefined || graceLeftMs <= 0) return outcome;
    return this.#wait(name, { ...command, giveUpAt: Math.min(command.giveUpAt, clock.now() + graceLeftMs) }, outcome);
  }

  /** Adds a command that was not sent to the queue of its device. `unsent` is the outcome if it gives up. */
  #wait(
    name: string,
    command: Command,
    unsent: DeviceCommandOutcome = failure('unreachable', movingMessage),
  ): Promise<DeviceCommandOutcome> {
    const { clock } = this.#context;
    const queue = this.#queues.get(name) ?? { commands: [], unsent, locations: new PushQueue<DeviceLocation>() };
    if (!this.#queues.has(name)) void this.#sendOnReturn(name, queue);
    const giveUpAt = toMonotonicMs(Math.max(clock.now(), command.giveUpAt));
    const cancelTimer = clock.setTimer(giveUpAt, () => this.#expire(queue));
    return new Promise<DeviceCommandOutcome>((resolve) => {
      const index = queue.commands.findLastIndex(({ number }) => number < command.number);
      const waiting = { ...command, wasAbsent: false, resolve };
      queue.commands.splice(index + 1, 0, waiting);
      void this.#findHolder(name, queue, waiting);
    }).finally(cancelTimer);
  }

  /** Queries the nodes for the device. It does so while the command waits, so a hanging node cannot delay a failure. */
  async #findHolder(name: string, queue: WaitQueue, command: WaitingCommand): Promise<void> {
    const holder = await this.#holders.find(name);
    if (holder === undefined) command.wasAbsent = true;
    else queue.locations.push({ holder });
  }

  /** Repeats the oldest command of a queue until its device takes it, and then releases the others in order. */
  async #sendOnReturn(name: string, queue: WaitQueue): Promise<void> {
    const { clock } = this.#context;
    const graceEndAt = clock.now() + reconnectGraceMs;
    this.#queues.set(name, queue);
    let polls = 0;
    let isPolling = false;
    let reachedHolder: string | undefined;
    do {
      if (!isPolling) void this.#poll(name, queue, polls++);
      const { claim, holder }: DeviceLocation = (await queue.locations.next()).value ?? {};
      isPolling = holder !== undefined;
      this.#expire(queue);
      if (claim !== undefined && this.#isAwaited(claim)) {
        queue.unsent = explainAbsence(name, claim);
        continue;
      }
      // A device that is online again may not have subscribed to its commands yet, but only during the grace period.
      const isConnected = holder !== undefined || claim?.session !== undefined;
      const oldest = isConnected && clock.now() < graceEndAt ? queue.commands.shift() : undefined;
      if (oldest === undefined) break;
      const { order, signal } = this.#withTimeLeft(oldest);
      const sending =
        holder === undefined
          ? this.#sender.send(name, claim, order, signal)
          : this.#sender.sendTo(holder, name, order, signal).then((outcome) => outcome ?? queue.unsent);
      if (!(await endsInTime(clock, refusalMsMax, sending)) || !canBeQueued(await sending)) {
        oldest.resolve(sending);
        reachedHolder = holder;
        break;
      }
      queue.unsent = await sending;
      queue.commands.unshift(oldest);
      this.#expire(queue);
    } while (queue.commands.length > 0);
    this.#queues.delete(name);
    for (const command of queue.commands.splice(0)) {
      command.resolve(this.#send(name, this.#withTimeLeft(command), reachedHolder));
    }
  }

  async #poll(name: string, queue: WaitQueue, polls: number): Promise<void> {
    await sleep(this.#context.clock, retryDelayMs(pollBackoff, polls));
    // If the read fails, the commands are released. They then read the record themselves, and report the error.
    queue.locations.push({ claim: (await this.#read(name).catch(() => undefined))?.claim });
  }

  #expire({ commands, unsent }: WaitQueue): void {
    const isOffline = unsent.status === 'failed' && unsent.reason === 'offline';
    for (const command of commands.splice(0)) {
      if (this.#context.clock.now() < command.giveUpAt && command.signal?.aborted !== true) commands.push(command);
      else command.resolve(isOffline && !command.wasAbsent ? failure('unreachable', unconfirmedMessage) : unsent);
    }
  }

  #withTimeLeft(command: Command): Command {
    const timeoutMs = Math.max(1, Math.floor(command.deadlineAt - this.#context.clock.now()));
    return { ...command, order: { ...command.order, timeoutMs } };
  }

  /** Whether the cluster has ended the connection of a device so recently that it is expected back. */
  #isAwaited(claim: Claim | undefined): boolean {
    if (claim === undefined || (claim.edge ?? claim.untilMs) !== undefined) return false;
    // The owner of the record needs a moment to mark the devices of a node that has gone.
    if (claim.session !== undefined) return this.#context.members.get(claim.node) !== claim.epoch;
    return isEndedByCluster(claim) && isRecent(this.#context, claim.sinceMs, reconnectGraceMs);
  }

  async #read(name: string): Promise<DeviceRecord> {
    return (await this.#owners.call(name, 'get', {})).record;
  }

  /**
   * Fast path for a device that is connected to this node. Resolves with `undefined` if the caller should look the
   * device up in its record instead. That is the case if the device has gone, or if it is behind a server, such as
   * another broker, that this node can no longer reach. Another node may be connected to that server by now.
   */
  async #sendLocally(
    localDevice: HeldDevice,
    order: OutgoingCommand,
    signal: AbortSignal | undefined,
  ): Promise<DeviceCommandOutcome | undefined> {
    const outcome = await this.#sender.sendTo(this.#context.self.name, localDevice.name, order, signal);
    // A device behind a server is recognized by two things: it stays online for a period after each message, because it
    // has no connection of its own, and its commands are addressed by a topic.
    const isBehindServer = localDevice.onlineForMs !== undefined && localDevice.port.topic !== undefined;
    return outcome !== undefined && isBehindServer && isUnreachable(outcome) ? undefined : outcome;
  }

  /** Sends a command to all matching devices with bounded concurrency, and yields the outcomes as they arrive. */
  async *sendAll(filter: ScopedFilter, plan: CommandPlan): AsyncGenerator<NamedOutcome, undefined> {
    checkFilter(filter, 'the filter of devices.commandAll');
    const outcomes = new PushQueue<NamedOutcome>();
    let inFlight = 0;
    // Yields outcomes until at most the given number of commands is in flight.
    const drain = async function* (inFlightMax: number): AsyncGenerator<NamedOutcome, undefined> {
      for (; inFlight > inFlightMax; inFlight -= 1) {
        const { value } = await outcomes.next();
        if (value !== undefined) yield value;
      }
    };
    try {
      for await (const device of this.#select(filter)) {
        checkNotAborted(plan.signal);
        inFlight += 1;
        void this.send(device, plan).then((outcome) => outcomes.push({ device, ...outcome }));
        yield* drain(concurrentCommandsMax - 1);
      }
    } catch (error) {
      yield* drain(0);
      throw error;
    }
    yield* drain(0);
  }

  /** Polls the device's record until a queued command has an outcome. */
  async awaitQueuedOutcome(name: string, id: string, signal: AbortSignal | undefined): Promise<DeviceCommandOutcome> {
    for (let pauses = 0, failures = 0; ; pauses += 1) {
      checkNotAborted(signal);
      const [read] = await Promise.allSettled([this.#owners.call(name, 'get', { outcomeOf: id })]);
      failures = read.status === 'rejected' ? failures + 1 : 0;
      if (read.status === 'rejected') {
        if (failures > 3) return failure('unknown-answer', withoutCode(errorText(read.reason)));
        reportRetry(this.#context, read.reason);
      } else if (read.value.record.kept?.some((command) => command.id === id) !== true) {
        return (
          // The command has left the queue. `ended` has the outcomes of the most recent queued commands.
          new Map(read.value.record.ended).get(id) ??
          failure('unknown-answer', `the record of device ${name} has no command ${id}`)
        );
      }
      const { clock, random } = this.#context;
      await sleep(clock, retryDelayMs({ backoffMs: 50, backoffMaxMs: 1000 }, pauses, random));
    }
  }

  /** Yields the matching devices. Those for which a command may wait come last, so that they delay no other. */
  async *#select(filter: ScopedFilter): AsyncGenerator<string, undefined> {
    const awaited: string[] = [];
    const pages = eachPage((after) => listDevices(this.#sources, { ...filter, limit: 500, after }));
    for await (const { devices } of pages) {
      for (const info of devices) {
        if (isEndedByCluster(info)) awaited.push(info.device);
        else yield info.device;
      }
    }
    yield* awaited;
  }

  async #enqueue(name: string, order: OutgoingCommand, keepMs: number): Promise<DeviceCommandOutcome> {
    const { clock, self } = this.#context;
    const queuedMs = clock.wallMs();
    // `versions` yields increasing numbers, which makes the id unique.
    const id = `${self.name}-${this.#localDevices.versions.next(queuedMs).toString(36)}`;
    try {
      await this.#owners.call(name, 'keep', { ...order, id, keptMs: queuedMs, untilMs: queuedMs + keepMs });
      this.#localDevices.log(name, 'command', `${order.name}: kept as ${id}`);
      return { status: 'kept', id };
    } catch (error) {
      const code = readField(error, 'code');
      return code === 'too-large' || code === 'overloaded' ? gatewayErrorToOutcome(error) : callErrorToOutcome(error);
    }
  }
}

function isMoving(outcome: DeviceCommandOutcome): boolean {
  return outcome.status === 'failed' && outcome.reason === 'unreachable' && outcome.message === movingMessage;
}

/** Throws `cancelled` if the signal is aborted. */
export function checkNotAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw new ClusterError('cancelled', 'the caller waits no longer');
}
