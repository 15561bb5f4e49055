import { throwRefusal } from '../../../../cluster/access/usage.ts';
import { after, type CancelTimer } from '../../../../base/clock.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.ts';
import { dueNowMs } from '../../../../base/time/cautious-time.ts';
import type { DeviceCommandOutcome } from '../../api.ts';
import { canBeQueued, failure } from '../command-outcome.ts';
import type { CommandSender } from '../command-sender.ts';
import { storedOutcomesMax, type QueuedCommand } from '../device-record.ts';
import { type DirectoryContext, reportRetry } from '../directory-context.ts';
import { beginNote } from '../note-command.ts';
import type { OwnedRecords } from '../owned-records.ts';

/** Maximum number of distinct command names in the queue of one device. */
const queuedMax = 16;
const backoff: Backoff = { backoffMs: 100, backoffMaxMs: 10_000 };
/**
 * Some devices, such as those on HTTP, poll for their commands. An attempt that took this long has waited for such a
 * poll.
 */
const longAttemptMs = 900;
/** Maximum size of a queued command, and of its outcome. */
const bytesMax = 16_384;
/** Size reserved for an outcome that contains no reply of the device. */
const failureBytes = 128;
const cancelled = failure('cancelled', 'the command was cancelled before it was sent');

/**
 * The state of the loop that works through one device's queue. `unsentAttempts` counts the attempts that could not be
 * sent, for the backoff.
 */
interface Delivery {
  isRunning: boolean;
  /** True if the record has changed while a step was running. */
  needsAnotherStep: boolean;
  unsentAttempts: number;
  cancelTimer?: CancelTimer;
}

/**
 * Queues commands for offline devices, and delivers them when the device returns. It runs on the node that owns the
 * device's directory record, and sends the oldest command first, one at a time, and each at most once. The queue and
 * the recent outcomes are stored in that record, so they survive a change of its owner.
 *
 * A command is marked `isSending` before each attempt, and the mark is cleared if it definitely was not sent. A new
 * owner that finds the mark set cannot know whether the device received the command, and fails it with
 * `unknown-answer`. A command also ends when it expires, is cancelled, or is replaced by a newer one with the same
 * name.
 */
export class CommandQueue {
  readonly #context: DirectoryContext;
  readonly #records: OwnedRecords;
  readonly #sender: CommandSender;
  readonly #deliveries = new Map<string, Delivery>();
  #isStopped = false;

  constructor(context: DirectoryContext, records: OwnedRecords, sender: CommandSender) {
    this.#context = context;
    this.#records = records;
    this.#sender = sender;
  }

  /** Queues a command. Idempotent for the same id. */
  async enqueue(name: string, command: QueuedCommand): Promise<undefined> {
    const before = this.#records.read(name);
    const { kept: queue = [], ended: outcomes = [] } = before;
    if (queue.some(({ id }) => id === command.id) || outcomes.some(([id]) => id === command.id)) return;
    if (this.#sizeOf(command) > bytesMax) {
      throw new ClusterError('too-large', `a kept command has at most ${bytesMax} bytes`);
    }
    // A replaced command stays in the queue until the delivery loop removes it. The queue can thus briefly be longer
    // than its number of distinct names, so its length has a limit too.
    if (new Set([...queue, command].map((one) => one.name)).size > queuedMax || queue.length >= 4 * queuedMax) {
      throw new ClusterError('overloaded', `${queue.length} commands are kept for device ${name} already`);
    }
    const replaced = queue.findLast((one) => one.name === command.name);
    const findGrowth = (): number =>
      this.#sizeOf(command) + failureBytes - this.#sizeOf(replaced && this.#unpack(replaced));
    // Throws if memory is short.
    throwRefusal(this.#records.findRefusal(name, 'asked', findGrowth));
    this.#context.count('kept');
    await this.#records.write([{ name, before, after: { ...before, kept: [...queue, command] } }]);
    this.wake(name);
  }

  /** Cancels a queued command. An attempt that is in progress may still succeed. */
  async cancel(name: string, id: string): Promise<void> {
    const command = this.#records.read(name).kept?.find((one) => one.id === id);
    if (command === undefined) return;
    if (command.isSending === true) await this.#updateCommand(name, command, { isCancelled: true });
    else await this.#finishCommand(name, command, cancelled);
    this.wake(name);
  }

  /** Rechecks the queue of a device, because something may have changed. */
  wake(name: string): void {
    const delivery = this.#deliveries.get(name) ?? { isRunning: false, needsAnotherStep: false, unsentAttempts: 0 };
    this.#deliveries.set(name, delivery);
    delivery.needsAnotherStep = true;
    delivery.unsentAttempts = 0;
    if (!delivery.isRunning) void this.#run(name, delivery);
  }

  stop(): void {
    this.#isStopped = true;
    for (const { cancelTimer: cancel } of this.#deliveries.values()) cancel?.();
  }

  async #run(name: string, delivery: Delivery): Promise<void> {
    const { clock, throttle } = this.#context;
    delivery.cancelTimer?.();
    delivery.isRunning = true;
    let delayMs: number | undefined = 0;
    while (delayMs === 0 || delivery.needsAnotherStep) {
      await throttle.awaitTurn(1 + this.#records.weigh(name));
      delivery.needsAnotherStep = false;
      delayMs = await this.#step(name, delivery).catch((error: unknown) => {
        reportRetry(this.#context, error);
        return 1000;
      });
    }
    delivery.isRunning = false;
    if (delayMs === undefined || this.#isStopped) this.#deliveries.delete(name);
    else delivery.cancelTimer = clock.setTimer(after(clock.now(), delayMs), () => void this.#run(name, delivery));
  }

  /** Ends or sends one command. Returns the delay until the next step, or `undefined` if nothing is left to do. */
  async #step(name: string, delivery: Delivery): Promise<number | undefined> {
    if (this.#isStopped || !this.#records.role.owns(name)) return undefined;
    const { kept: queue = [], claim: connection } = this.#records.read(name);
    const nowMs = dueNowMs(this.#context.clock);
    const [first] = queue;
    if (first === undefined) return undefined;
    for (const command of queue) {
      const outcome = findFailure(command, queue, nowMs);
      if (outcome !== undefined) return this.#finishCommand(name, command, outcome);
    }
    // Check again when the next command expires, and at least once an hour.
    const expiryMs = Math.min(3_600_000, ...queue.map(({ untilMs }) => untilMs - nowMs));
    if (connection?.session === undefined || connection.state !== 'online') return expiryMs;
    await this.#updateCommand(name, first, { isSending: true });
    const outcome = await this.#sender.send(name, connection, this.#unpack(first));
    // Wait for the CPU budget, because many devices can reply or fail in one turn.
    const weight = this.#records.weigh(name);
    if (weight > 0) await this.#context.throttle.awaitTurn(weight);
    if (!canBeQueued(outcome)) return this.#finishCommand(name, first, outcome);
    // Retry, because a device often reports before it subscribes to its commands.
    await this.#updateCommand(name, first, { isSending: false });
    const pauseMs = retryDelayMs(backoff, delivery.unsentAttempts, this.#context.random);
    delivery.unsentAttempts += 1;
    // After an attempt that has waited in vain for a poll, start the next one immediately. The device may poll only
    // briefly, and a pause could miss that.
    const waitedMs = dueNowMs(this.#context.clock) - nowMs;
    return waitedMs >= longAttemptMs ? 0 : Math.min(pauseMs, expiryMs);
  }

  #updateCommand(name: string, command: QueuedCommand, marks: Partial<QueuedCommand>): Promise<void> {
    const before = this.#records.read(name);
    const queued = before.kept?.map((one) => (one.id === command.id ? { ...one, ...marks } : one));
    return this.#records.write([{ name, before, after: { ...before, kept: queued } }]);
  }

  /**
   * Removes a command from the queue, and stores and publishes its outcome. Resolves with 0, the delay until the next
   * step.
   */
  async #finishCommand(name: string, ending: QueuedCommand, outcome: DeviceCommandOutcome): Promise<0> {
    const { id, name: command, input } = this.#unpack(ending);
    const before = this.#records.read(name);
    const queued = before.kept?.filter((one) => one.id !== id);
    const stored = this.#toStoredOutcome(name, input, outcome);
    const ended = [...(before.ended ?? []), [id, stored] as const].slice(-storedOutcomesMax);
    await this.#records.write([{ name, before, after: { ...before, kept: queued, ended } }]);
    this.#records.announce(name, 'command-result', { id, command, ...outcome });
    beginNote(this.#context, name, { name: command, input, id })?.(outcome);
    return 0;
  }

  /**
   * Returns the outcome to store. If the reply is too large, or memory is short and the reply needs more than the input
   * that it replaces in the record, a failure is stored instead.
   */
  #toStoredOutcome(name: string, input: unknown, outcome: DeviceCommandOutcome): DeviceCommandOutcome {
    const bytes = this.#sizeOf(outcome);
    if (bytes > bytesMax) {
      return failure('unknown-answer', `the answer has more than ${bytesMax} bytes and was not kept`);
    }
    const findGrowth = (): number => ('output' in outcome ? bytes - failureBytes - this.#sizeOf(input) : 0);
    if (this.#records.findRefusal(name, 'acknowledged', findGrowth) === undefined) return outcome;
    return failure('unknown-answer', 'the answer was not kept, because the memory of a node is nearly full');
  }

  #unpack(command: QueuedCommand): QueuedCommand {
    return { ...command, input: this.#records.wire.unpack(command.input) };
  }

  #sizeOf(value: unknown): number {
    return this.#records.wire.encode(value).length;
  }
}

/** Returns the failure of a command that will no longer be sent. */
function findFailure(
  command: QueuedCommand,
  queued: readonly QueuedCommand[],
  nowMs: number,
): DeviceCommandOutcome | undefined {
  if (command.isSending === true) {
    return failure('unknown-answer', 'the node that sent the command lost the record of the device');
  }
  if (command.isCancelled === true) return cancelled;
  if (queued.findLast(({ name }) => name === command.name) !== command) {
    return failure('replaced', `a newer command ${command.name} was kept`);
  }
  return command.untilMs <= nowMs ? failure('expired', 'the device did not return in time') : undefined;
}
