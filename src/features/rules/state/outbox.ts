import { must } from '../../../base/assert.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { after, type Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { endTurnWith } from '../../../base/time/slices.ts';
import { quotaRetryMs } from '../../../expression/budget.ts';
import type { KeyOutput } from '../machine/rule-effects.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { type OutputPart, partOf, withOutdated } from '../outdated-messages.ts';
import type { OutputTracker } from '../output-tracker.ts';
import { NodeTurn } from '../scheduling/node-turn.ts';
import type { RuleScheduler } from '../scheduling/rule-scheduler.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';
import { BacklogOutputs, type BacklogOutputsDeps, isHeldOutput } from './backlog-outputs.ts';
import { type DelayedOutput, DelayedOutputs } from './delayed-outputs.ts';
import type { OwnedSlot, PendingOutput } from './owned-slot.ts';
import { outputMark, readList, writeList } from './rule-role.ts';
import { decodedFactor, smallRecordBytes, type StateCapacity } from './state-capacity.ts';

export interface OutboxDeps extends Pick<BacklogOutputsDeps, 'expired'> {
  readonly clock: Clock;
  readonly codec: Codec;
  readonly capacity: StateCapacity;
  /** The quota of the tenant, if the rule has one. Outputs and timers wait while it is low. */
  readonly quota?: TenantQuota | undefined;
  /**
   * True if an HTTP request of the rule is waiting because of its tenant's limit on concurrent requests. Further
   * outputs then wait in the outbox, where they use far less memory than as running actions.
   */
  readonly hasWaitingRequest?: (() => boolean) | undefined;
  /**
   * Set for a rule without a tenant: it pauses expensive work until a later turn of the event loop. Outputs wait while
   * an earlier one is paused.
   */
  readonly outputScheduler?: RuleScheduler | undefined;
  readonly concurrency: number;
  /** Runs the actions for an output. Never throws or rejects. */
  run(output: KeyOutput): Promise<void> | undefined;
  /** With a tracker, the record of an output stays until everything that its actions sent is stored. */
  readonly createOutputs?: (() => OutputTracker | undefined) | undefined;
  /** No output starts while this returns true. */
  readonly isHeld?: (() => boolean) | undefined;
  /** Called when `sweep` has records to delete. */
  finished(): void;
  /** Called when a slot has new outputs that its next write releases. */
  added(): void;
}

/**
 * The record of an output. `number` is its sequence number in the slot. In the record of a delayed output, `output` is
 * disguised by `mutedReminder`, and `alarm` is the real alarm change.
 */
type StoredOutput = readonly [key: string, number: number, output: KeyOutput, alarm?: unknown];

/**
 * A delayed output is stored as the reminder of a muted alarm, which runs no action by itself, and has these fields.
 */
const mutedReminder = { change: 'repeated', muted: { id: '', untilMs: 0 } };

/** Poll interval with which a rule without a tenant checks whether its next output may start. */
const pauseRetryMs = 2;
/**
 * A tenant's rule starts this many asynchronous actions, and then yields until the next turn, write or completed
 * action. Only then does `hasWaitingRequest` see their requests. Otherwise thousands would start only to wait for one
 * server.
 */
const startsPerTurnMax = 2;
/**
 * Running outputs may use this many times `capacity.decodedBytes`, the heap limit of queued ones. They get more because
 * exceeding their limit delays the next output, whereas a queued output beyond its limit merely waits encoded.
 */
const runningHeapFactor = 4;
/**
 * From this fill ratio on, outputs are decoded beyond the byte budget of a turn, because the rule would soon have to
 * refuse events.
 */
const decodeBudgetFillMax = 0.75;
/**
 * Fill ratio from which no output is delayed or held. `KeyTimers` stops firing the rule's timers at a fill ratio of 0.5.
 * This limit is lower, so that delayed outputs alone do not stop the timers.
 */
const delayedFillMax = 0.4;
/** For each byte that a rule holds, it leaves at least this many bytes of its tenant's capacity to the other rules. */
const reserveFactorMin = 1 / 8;
/** Capacity of the outbox, in outputs and in bytes. At either limit the rule accepts no more events. */
const pendingMax = 100_000;
const pendingBytesMax = 128 * 1024 * 1024;

/**
 * The transactional outbox of a stateful rule, between a change of its state and its actions. An *output* is what the
 * rule passes to its actions, such as a raised alarm or a closed window. It belongs to a *key*, such as a device, and a
 * *slot* is a group of keys that one node owns. `RuleState` adds the outputs and writes the slots.
 *
 * A node can die between raising an alarm and sending its mail. An output is therefore stored as a record in the same
 * write as the change that caused it, and stays until its actions have completed. The next owner of the slot runs the
 * records that it finds. Actions thus run at least once, always with the same id. An output is:
 *
 * 1. Unconfirmed (`add`, `adopt`): the write of its slot is not confirmed. No action runs for a change that could still
 *    be lost.
 * 2. Queued (`confirmed`): it waits in order for `concurrency`, memory and CPU budget. Beyond
 *    `capacity.decodedBytes` it waits encoded.
 * 3. Running (`#startActions`): its actions run. With data, it then waits until their targets have stored what
 *    they sent.
 * 4. Ended (`#finish`): its own work is done, but it waits until the earlier outputs of its key have ended too.
 * 5. Finished: it and all earlier outputs of its key have ended. It no longer counts against the capacity, and the
 *    second `sweep` from now deletes its record.
 *
 * A notification that its repeat limit (`every`) holds back (`delay`) waits in `delayed`, and enters state 1 when it is
 * due. The commands of a key that is catching up with the backlog of an edge wait in `backlog` in the same way.
 *
 * When a slot leaves this node (`released`), its outputs are dropped from memory, and their records stay for the
 * next owner.
 *
 * A stateless rule uses an outbox too, if it stores acknowledged events before it runs their actions (`StoredEvents`).
 * Each such event is then an output.
 */
export class Outbox {
  readonly delayed: DelayedOutputs;
  readonly backlog: BacklogOutputs;
  readonly #deps: OutboxDeps;
  readonly #turn: NodeTurn;
  readonly #queue = new BoundedQueue<PendingOutput>(2 ** 30);
  #size = 0;
  /** Size of the outputs in states 1 to 4, and of the delayed ones. */
  #bytes = 0;
  /** Heap used by the outputs that wait in decoded form. */
  #decodedBytes = 0;
  /** Heap used by the outputs whose actions are running. */
  #runningBytes = 0;
  /**
   * Number of running actions that count against `concurrency`. It is an object, so that `detachRunning` can replace
   * it while older actions still decrement theirs.
   */
  #running = { count: 0 };
  /** Outputs that have finished since the last `sweep`. */
  #finished: PendingOutput[] = [];
  /** Finished outputs whose records the next `sweep` deletes. */
  #sweptOnce: PendingOutput[] = [];
  #isStopped = false;
  #isRetryScheduled = false;
  #isTurnScheduled = false;

  constructor(deps: OutboxDeps) {
    this.#deps = deps;
    this.#turn = NodeTurn.of(deps.clock);
    this.delayed = new DelayedOutputs({
      clock: deps.clock,
      count: (bytes) => this.#addBytes(bytes),
      due: (slot, record) => {
        this.adopt(slot, record);
        deps.added();
      },
    });
    this.backlog = new BacklogOutputs({
      clock: deps.clock,
      count: (bytes) => this.#addBytes(bytes),
      expired: deps.expired,
      store: (slot, key, output) => {
        const stored: StoredOutput = [key, slot.outputCount, output];
        slot.changes.push({ key: outputMark + output.id, value: writeList(deps.codec, stored) });
        return slot.outputCount++;
      },
      run: (slot, key, output) => {
        this.add(slot, key, output);
        deps.added();
      },
    });
  }

  /** Number of outputs that are not finished. */
  get size(): number {
    return this.#size;
  }

  /** The *fill ratio*: the used fraction of the capacity. It can exceed 1, as `isTenantFull` explains. */
  get fill(): number {
    return Math.max(this.#size / pendingMax, this.#bytes / pendingBytesMax);
  }

  /**
   * True if the tenant's output quota has no room for this rule. `fillMax` is the fill ratio that the caller allows:
   * - Up to 1, a single rule can fill that fraction of the quota, but at most 8/9. The more a rule holds, the earlier
   *   it is stopped, so a stuck rule leaves capacity to the others: these are the dynamic thresholds of Choudhury and
   *   Hahne (1998).
   * - Above 1 (at most 2, see `findFillMax`), the tenant's rules together may exceed the quota by that factor.
   */
  isTenantFull(fillMax: number): boolean {
    const outputs = this.#deps.quota?.outputs;
    if (outputs === undefined) return false;
    // `fillMax` exceeds 1 for an event that has already passed other rules. Such an event must fit, or full rules that
    // feed each other would deadlock.
    if (fillMax > 1) return outputs.fill >= fillMax;
    return outputs.bytes + Math.max(1 / fillMax - 1, reserveFactorMin) * this.#bytes >= outputs.bytesMax;
  }

  /** Adds an output to the next write of its slot. Throws `invalid-value`. */
  add(slot: OwnedSlot, key: string, output: KeyOutput): void {
    const stored: StoredOutput = [key, slot.outputCount, output];
    const value = writeList(this.#deps.codec, stored);
    slot.changes.push({ key: outputMark + output.id, value });
    this.#addUnconfirmed(slot, stored, value);
    // Delete the key's delayed notifications that this output makes untrue, such as a raise once the alarm has cleared.
    if (partOf(output) !== 'commands') this.delayed.dropContradicted(key, output.output);
  }

  /** Like `add`, for a key that waits in `backlog`. The actions that can cause a command wait there, and the others run. */
  addAndHold(slot: OwnedSlot, key: string, output: KeyOutput): void {
    const toPart = (part: OutputPart): KeyOutput & { readonly part: OutputPart } => ({ ...output, part });
    this.add(slot, key, withOutdated(toPart('others'), false));
    this.backlog.hold(key, { ...toPart('commands'), id: `${output.id}/commands` });
    // Held outputs must not fill the outbox, because the rule would then refuse the events that they wait for.
    if (!this.#mayDelay()) this.backlog.end(key);
  }

  /** Adds an output that runs after `waitMs`. Throws `invalid-value` or `overloaded`. */
  delay(delayed: Omit<DelayedOutput, 'record'>, waitMs: number): void {
    const { slot, key, output } = delayed;
    if (this.#isStopped) return;
    if (!this.#mayDelay()) {
      throw new ClusterError('overloaded', 'too many messages of the rule wait for the end of every');
    }
    const muted = { ...output, output: Object.assign({}, output.output, mutedReminder) };
    const stored: StoredOutput = [key, slot.outputCount, muted, output.output];
    this.delayed.add({ ...delayed, record: new Uint8Array(writeList(this.#deps.codec, stored)) }, waitMs);
  }

  /** Adds an output whose record is already stored, such as one of an earlier owner. */
  adopt(slot: OwnedSlot, record: Uint8Array): void {
    const stored = this.#read(record);
    const { 0: key, 1: number, 2: output } = stored;
    if (!isHeldOutput(output)) {
      this.#addUnconfirmed(slot, stored, record);
      return;
    }
    slot.outputCount = Math.max(slot.outputCount, number + 1);
    this.backlog.adopt(slot, key, number, output);
  }

  /** Queues outputs whose write is confirmed. Each is linked to the previous output of its key, for `#finish`. */
  confirmed(outputs: readonly PendingOutput[]): void {
    for (const output of outputs.toSorted((left, right) => left.number - right.number)) {
      const last = output.slot.lastOutputs.get(output.key);
      if (last === undefined) output.isFirst = true;
      else last.next = output;
      output.slot.lastOutputs.set(output.key, output);
      this.#queue.push(output);
    }
    this.#runNext();
  }

  /**
   * Lets further outputs start without waiting for the running ones, which may be stuck: those no longer count against
   * `concurrency`. Called on the outbox of a stateless rule's stored events when the rule gets a new version.
   */
  detachRunning(): void {
    // A concurrency of 1 guarantees order, so nothing may overtake.
    if (this.#deps.concurrency === 1) return;
    this.#running = { count: 0 };
    if (this.#queue.size > 0) this.#retryLater();
  }

  /**
   * Deletes the records of outputs that finished before the previous sweep: by now, the events that they published have
   * left this node. Returns true if another sweep is needed.
   */
  sweep(): boolean {
    for (const { slot, id } of this.#sweptOnce) slot.changes.push({ key: outputMark + id, value: undefined });
    this.#sweptOnce = this.#finished;
    this.#finished = [];
    return this.#sweptOnce.length > 0;
  }

  released(slot: OwnedSlot): void {
    this.delayed.release(slot);
    this.backlog.release(slot);
    this.#size -= slot.pending.size;
    for (const pending of slot.pending.all()) {
      this.#addBytes(-pending.bytes);
      this.#dropOutput(pending);
    }
    slot.pending.clear();
  }

  /** Stops the outbox. Outputs whose actions have not completed are left to the next owner. */
  stop(): void {
    this.#isStopped = true;
    this.delayed.release();
    this.backlog.release();
  }

  #mayDelay(): boolean {
    return this.#bytes / pendingBytesMax < delayedFillMax && !this.isTenantFull(delayedFillMax);
  }

  #read(record: Uint8Array): StoredOutput {
    const [key, number, output, alarm] = readList<StoredOutput>(this.#deps.codec, record);
    return [key, number, alarm === undefined ? output : { ...output, output: alarm }];
  }

  #addUnconfirmed(slot: OwnedSlot, { 0: key, 1: number, 2: output }: StoredOutput, record: Uint8Array): void {
    const decodedBytes = record.length > smallRecordBytes ? messageToHeapBytes(output) : record.length * decodedFactor;
    const fits = this.#decodedBytes + decodedBytes <= this.#deps.capacity.decodedBytes;
    if (fits) this.#decodedBytes += decodedBytes;
    const pending: PendingOutput = {
      slot,
      key,
      number,
      id: output.id,
      sinceMs: Math.floor(this.#deps.clock.now()),
      // Copy the record, which may be a view into a much larger buffer.
      output: fits ? output : new Uint8Array(record),
      bytes: this.#estimateBytes(output, record),
      decodedBytes,
      hasEnded: false,
      isFirst: false,
      next: undefined,
      liveNext: undefined,
      livePrevious: undefined,
      isLive: false,
    };
    slot.outputCount = Math.max(slot.outputCount, number + 1);
    slot.unconfirmed.push(pending);
    slot.pending.add(pending);
    this.#size += 1;
    this.#addBytes(pending.bytes);
  }

  #takeOutput(pending: PendingOutput): KeyOutput {
    const output = must(pending.output, 'an output that has not begun');
    this.#dropOutput(pending);
    return output instanceof Uint8Array ? this.#read(output)[2] : output;
  }

  #dropOutput(pending: PendingOutput): void {
    const { output } = pending;
    if (output !== undefined && !(output instanceof Uint8Array)) this.#decodedBytes -= pending.decodedBytes;
    pending.output = undefined;
  }

  #estimateBytes(output: KeyOutput, record: Uint8Array): number {
    return record.length + (this.#deps.quota === undefined ? 0 : messageToHeapBytes(output));
  }

  #addBytes(bytes: number): void {
    this.#bytes += bytes;
    if (this.#deps.quota !== undefined) this.#deps.quota.outputs.bytes += bytes;
  }

  /** Checks the reasons to wait whose end is not signaled, so `#retryLater` polls them. */
  #mustWait(): boolean {
    const { quota, outputScheduler, isHeld, hasWaitingRequest } = this.#deps;
    if (isHeld?.() === true || quota?.suspension.isOn === true) return true;
    if (outputScheduler !== undefined) return outputScheduler.isPausing;
    if (quota === undefined) return false;
    if (quota.budget.isLowFor('work')) return true;
    const { count } = this.#running;
    // `hasBusySteps`: the running actions of the tenant use so much of their memory quota that this rule, if it already
    // runs one, must not start another.
    return quota.hasBusySteps(count) || (count > 0 && hasWaitingRequest?.() === true);
  }

  #runNext(): void {
    // The node's rules share a budget of bytes to decode per turn of the event loop. `readDue` calls `#runSome` now
    // with its allowance, which may be 0, and again in a later turn if it used that up.
    if (this.#queue.size > 0) this.#turn.readDue(this.#runSome);
  }

  /**
   * Starts queued outputs, and returns the bytes of the records that it decoded. Outputs that are already decoded are
   * not counted, because they are few or small.
   */
  readonly #runSome = (bytesMax: number): number => {
    let bytes = 0;
    let begunCount = 0;
    while (this.#running.count < this.#deps.concurrency && !this.#isStopped) {
      if (this.#runningBytes > runningHeapFactor * this.#deps.capacity.decodedBytes) break;
      const pending = this.#queue.peek();
      if (pending === undefined) break;
      if (this.#mustWait()) {
        this.#retryLater();
        break;
      }
      if (begunCount >= startsPerTurnMax && this.#deps.quota !== undefined) {
        this.#runNextTurn();
        break;
      }
      if (pending.output instanceof Uint8Array) {
        if (bytes >= bytesMax && this.fill < decodeBudgetFillMax) break;
        bytes += pending.output.length;
      }
      this.#queue.shift();
      if (pending.slot.phase === 'released') continue;
      if (this.#startActions(pending)) begunCount += 1;
    }
    return bytes;
  };

  /** Runs the actions of an output. Returns true if they are asynchronous. */
  #startActions(pending: PendingOutput): boolean {
    this.#deps.outputScheduler?.beginEvent();
    const outputs = this.#deps.createOutputs?.();
    const output = this.#takeOutput(pending);
    const running = this.#deps.run(outputs?.attach(output) ?? output);
    if (running === undefined) this.#finishWhenStored(pending, outputs);
    else void this.#awaitActions(pending, running, outputs);
    return running !== undefined;
  }

  #runNextTurn(): void {
    if (this.#isTurnScheduled) return;
    this.#isTurnScheduled = true;
    endTurnWith(this.#deps.clock, () => {
      this.#isTurnScheduled = false;
      this.#runNext();
    });
  }

  #retryLater(): void {
    if (this.#isRetryScheduled) return;
    const { clock, outputScheduler } = this.#deps;
    this.#isRetryScheduled = true;
    clock.setTimer(after(clock.now(), outputScheduler === undefined ? quotaRetryMs : pauseRetryMs), () => {
      this.#isRetryScheduled = false;
      this.#runNext();
    });
  }

  async #awaitActions(
    pending: PendingOutput,
    running: Promise<void>,
    outputs: OutputTracker | undefined,
  ): Promise<void> {
    const runningCounter = this.#running;
    runningCounter.count += 1;
    this.#runningBytes += pending.decodedBytes;
    await running;
    this.#runningBytes -= pending.decodedBytes;
    runningCounter.count -= 1;
    this.#finishWhenStored(pending, outputs);
    this.#runNext();
  }

  #finishWhenStored(pending: PendingOutput, outputs: OutputTracker | undefined): void {
    if (outputs === undefined) this.#finish(pending);
    else void outputs.whenStored().then((isStored) => (isStored ? this.#finish(pending) : undefined));
  }

  /**
   * Ends an output. Its record stays as long as an earlier record of its key does. Otherwise a new owner could repeat
   * `raised` without the `cleared` that followed.
   */
  #finish(ended: PendingOutput): void {
    const { slot, key } = ended;
    ended.hasEnded = true;
    if (this.#isStopped || slot.phase === 'released' || !ended.isFirst) return;
    let pending: PendingOutput | undefined = ended;
    for (; pending?.hasEnded === true; pending = pending.next) {
      slot.pending.delete(pending);
      this.#size -= 1;
      this.#addBytes(-pending.bytes);
      this.#finished.push(pending);
    }
    if (pending === undefined) slot.lastOutputs.delete(key);
    else pending.isFirst = true;
    this.#deps.finished();
  }
}
