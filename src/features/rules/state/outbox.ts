import { must } from '../../../base/assert.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { after, type Clock } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import { endTurnWith } from '../../../base/time/slices.js';
import { quotaRetryMs } from '../../../expression/budget.js';
import type { KeyOutput } from '../machine/rule-effects.js';
import type { Codec } from '../../../io/codec/api.js';
import type { KeptOutputs } from '../kept-outputs.js';
import { NodeTurn } from '../scheduling/node-turn.js';
import type { RuleScheduler } from '../scheduling/rule-scheduler.js';
import { messageToHeapBytes } from '../quota/heap-bytes.js';
import type { TenantQuota } from '../quota/tenant-quota.js';
import { type DelayedOutput, DelayedOutputs } from './delayed-outputs.js';
import type { OwnedSlot, PendingOutput } from './owned-slot.js';
import { outputMark, readList, writeList } from './rule-role.js';
import { decodedFactor, smallRecordBytes, type StateCapacity } from './state-capacity.js';

/** What the outbox needs. */
export interface OutboxDeps {
  readonly clock: Clock;
  readonly codec: Codec;
  readonly capacity: StateCapacity;
  /** The quota of a tenant. Outputs and timers wait while it is low. */
  readonly quota?: TenantQuota | undefined;
  /** See `TenantRequests.hasWaiting`. Further outputs then wait here, where they take far less memory than as actions. */
  readonly hasWaitingRequest?: (() => boolean) | undefined;
  /** That of a rule of the operator. Outputs wait while an earlier one pauses. */
  readonly outputScheduler?: RuleScheduler | undefined;
  readonly concurrencyMax: number;
  /** Runs the actions. It never throws or rejects. */
  run(output: KeyOutput): Promise<void> | undefined;
  /** With replication: the record of an output stays until all that its actions have sent is kept. */
  readonly createOutputs?: (() => KeptOutputs) | undefined;
  /** No output begins while this is true. */
  readonly isHeld?: (() => boolean) | undefined;
  /** `sweep` has work. */
  finished(): void;
  /** A slot has outputs that its next write releases. */
  added(): void;
}

/** `alarm` is the true change of a delayed output, see `mutedReminder`. */
type StoredOutput = readonly [key: string, number: number, output: KeyOutput, alarm?: unknown];

/** 98126cf8 knows no delayed output, and would run all actions again. For a change with these fields it runs none, and writes no history. */
const mutedReminder = { change: 'repeated', muted: { id: '', untilMs: 0 } };

// Each value names the commit that chose it. None of those records a measurement for the value.
/** How often an operator's rule asks again whether its next output may begin (bbabce87a). */
const pauseRetryMs = 2;
/**
 * A tenant's rule begins this many actions that wait, and then yields until the next turn, write or end of an action. Only then does
 * `hasWaitingRequest` know of their requests. Without it, thousands would begin only to wait for one server (9fc68875d).
 */
const begunAtOnce = 2;
/** Running outputs may take this many times the heap of queued ones. At their limit an output is delayed, and at the other it only stays encoded (09e49e903). */
const begunFactor = 4;
/** From this fill on, outputs are decoded beyond the bytes of a turn, because the rule would soon have to refuse events (667110f51). */
const slicedFillMax = 0.75;
/** Timers stop at half of the capacity. Delayed outputs stay below that, so that they cannot stop them (15b15ab21). */
const delayedFillMax = 0.4;
/** For each byte that a rule holds, it leaves at least this much of its tenant's capacity to the other rules (8282f1447). */
const reserveFactorMin = 1 / 8;
/** The capacity, in outputs (ed3329aed) and in bytes (bd8d796f8). At either limit the rule takes no further events. */
const pendingMax = 100_000;
const pendingBytesMax = 128 * 1024 * 1024;

/**
 * The transactional outbox of a rule. It is stage 8 in the comment of `RunningRule`.
 *
 * A node can die between raising an alarm and sending its mail. So an output is a record in the same write as the change that has caused it, and
 * stays until its actions have ended. The next owner of the *slot*, which is a group of keys that move together, runs the records that it finds.
 * So actions run at least once, and each time with the same id. An output is:
 *
 * 1. Unconfirmed (`add`, `adopt`): the write of its slot is open. No action runs for a change that could still be lost.
 * 2. Queued (`confirmed`): it waits in order for `concurrencyMax`, memory and steps. Beyond `capacity.decodedBytes` it waits encoded.
 * 3. Running (`#begin`): its actions run. With replication it then waits until their targets have stored what they sent.
 * 4. Ended (`#finish`): it waits until the earlier outputs of its key have ended too.
 * 5. Finished: it no longer counts, and the second `sweep` from now deletes its record.
 *
 * A message that `every` holds back (`delay`) waits in `delayed`, and enters state 1 when it is due. When a slot leaves this node (`released`), its
 * outputs are forgotten here, and their records stay for the next owner.
 */
export class Outbox {
  readonly delayed: DelayedOutputs;
  readonly #deps: OutboxDeps;
  readonly #turn: NodeTurn;
  readonly #queue = new BoundedQueue<PendingOutput>(2 ** 30);
  #size = 0;
  #bytes = 0;
  /** The heap of the outputs that wait decoded. */
  #decodedBytes = 0;
  /** The heap of the outputs whose actions run. */
  #begunBytes = 0;
  /** The running actions that count for `concurrencyMax`. */
  #running = { count: 0 };
  #finished: PendingOutput[] = [];
  #sweptOnce: PendingOutput[] = [];
  #isStopped = false;
  #isRetryPlanned = false;
  #isTurnPlanned = false;

  constructor(deps: OutboxDeps) {
    this.#deps = deps;
    this.#turn = NodeTurn.of(deps.clock);
    this.delayed = new DelayedOutputs({
      clock: deps.clock,
      count: (bytes) => this.#count(bytes),
      due: (slot, record) => {
        this.adopt(slot, record);
        deps.added();
      },
    });
  }

  /** Outputs whose actions have not ended. */
  get size(): number {
    return this.#size;
  }

  /** The part of its limits that it uses. */
  get fill(): number {
    return Math.max(this.#size / pendingMax, this.#bytes / pendingBytesMax);
  }

  /**
   * True if the outputs of its tenant leave this rule no capacity. Alone it can fill `fillMax` of them, or 8/9 for a new event. The more it holds, the earlier
   * it stops, so a stuck rule leaves capacity to the others: these are the dynamic thresholds of Choudhury and Hahne (1998).
   */
  isTenantFull(fillMax: number): boolean {
    const outputs = this.#deps.quota?.outputs;
    if (outputs === undefined) return false;
    // The event with the most hops must always fit, see `findFillMax`.
    if (fillMax > 1) return outputs.fill >= fillMax;
    return outputs.bytes + Math.max(1 / fillMax - 1, reserveFactorMin) * this.#bytes >= outputs.bytesMax;
  }

  /** Adds an output to the next write of its slot. Throws `invalid-value`. */
  add(slot: OwnedSlot, key: string, output: KeyOutput): void {
    const stored: StoredOutput = [key, slot.outputCount, output];
    const value = writeList(this.#deps.codec, stored);
    slot.changes.push({ key: outputMark + output.id, value });
    this.#addUnconfirmed(slot, stored, value);
    this.delayed.contradict(key, output.output);
  }

  /** Adds an output that runs after a time. Throws `invalid-value` or `overloaded`. */
  delay(given: Omit<DelayedOutput, 'record'>, waitMs: number): void {
    const { slot, key, output } = given;
    if (this.#isStopped) return;
    if (this.#bytes / pendingBytesMax >= delayedFillMax || this.isTenantFull(delayedFillMax)) {
      throw new ClusterError('overloaded', 'too many messages of the rule wait for the end of every');
    }
    const muted = { ...output, output: Object.assign({}, output.output, mutedReminder) };
    const stored: StoredOutput = [key, slot.outputCount, muted, output.output];
    this.delayed.add({ ...given, record: new Uint8Array(writeList(this.#deps.codec, stored)) }, waitMs);
  }

  /** Takes the record of an earlier owner. */
  adopt(slot: OwnedSlot, record: Uint8Array): void {
    this.#addUnconfirmed(slot, this.#read(record), record);
  }

  /** The write with these outputs is confirmed. Links each to the one before it of its key, for `#finish`, and queues it. */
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

  /** For a new version of a rule without state: further outputs do not wait for those that have begun, which may be stuck. */
  overtakeBegun(): void {
    // One at a time is a promise of order.
    if (this.#deps.concurrencyMax === 1) return;
    this.#running = { count: 0 };
    if (this.#queue.size > 0) this.#retryLater();
  }

  /** Deletes the records of outputs that ended before the last sweep: what they published has left this node by now. True if more will follow. */
  sweep(): boolean {
    for (const { slot, id } of this.#sweptOnce) slot.changes.push({ key: outputMark + id, value: undefined });
    this.#sweptOnce = this.#finished;
    this.#finished = [];
    return this.#sweptOnce.length > 0;
  }

  released(slot: OwnedSlot): void {
    this.delayed.release(slot);
    this.#size -= slot.pending.size;
    for (const pending of slot.pending.all()) {
      this.#count(-pending.bytes);
      this.#dropOutput(pending);
    }
    slot.pending.clear();
  }

  /** Actions that have not ended by now are left to the next owner. */
  stop(): void {
    this.#isStopped = true;
    this.delayed.release();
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
      // The record may be a part of a much larger block.
      output: fits ? output : new Uint8Array(record),
      bytes: this.#weigh(output, record),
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
    this.#count(pending.bytes);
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

  #weigh(output: KeyOutput, record: Uint8Array): number {
    return record.length + (this.#deps.quota === undefined ? 0 : messageToHeapBytes(output));
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    if (this.#deps.quota !== undefined) this.#deps.quota.outputs.bytes += bytes;
  }

  /** The reasons to wait whose end nobody signals, so `#retryLater` polls them. */
  #mustWait(): boolean {
    const { quota, outputScheduler, isHeld, hasWaitingRequest } = this.#deps;
    if (isHeld?.() === true || quota?.suspension.isOn === true) return true;
    if (outputScheduler !== undefined) return outputScheduler.isPausing;
    if (quota === undefined) return false;
    if (quota.budget.isLowFor('work')) return true;
    const { count } = this.#running;
    return quota.hasBusySteps(count) || (count > 0 && hasWaitingRequest?.() === true);
  }

  #runNext(): void {
    if (this.#queue.size > 0) this.#turn.readDue(this.#runSome);
  }

  /** Returns the bytes of the records that it has decoded. The other outputs are few, or small. */
  readonly #runSome = (bytesMax: number): number => {
    let bytes = 0;
    let begunCount = 0;
    while (this.#running.count < this.#deps.concurrencyMax && !this.#isStopped) {
      if (this.#begunBytes > begunFactor * this.#deps.capacity.decodedBytes) break;
      const pending = this.#queue.peek();
      if (pending === undefined) break;
      if (this.#mustWait()) {
        this.#retryLater();
        break;
      }
      if (begunCount >= begunAtOnce && this.#deps.quota !== undefined) {
        this.#runNextTurn();
        break;
      }
      if (pending.output instanceof Uint8Array) {
        if (bytes >= bytesMax && this.fill < slicedFillMax) break;
        bytes += pending.output.length;
      }
      this.#queue.shift();
      if (pending.slot.phase === 'released') continue;
      if (this.#begin(pending)) begunCount += 1;
    }
    return bytes;
  };

  /** Returns true if an action waits. */
  #begin(pending: PendingOutput): boolean {
    this.#deps.outputScheduler?.beginEvent();
    const outputs = this.#deps.createOutputs?.();
    const output = this.#takeOutput(pending);
    const running = this.#deps.run(outputs?.attach(output) ?? output);
    if (running === undefined) this.#finishWhenKept(pending, outputs);
    else void this.#awaitActions(pending, running, outputs);
    return running !== undefined;
  }

  #runNextTurn(): void {
    if (this.#isTurnPlanned) return;
    this.#isTurnPlanned = true;
    endTurnWith(this.#deps.clock, () => {
      this.#isTurnPlanned = false;
      this.#runNext();
    });
  }

  #retryLater(): void {
    if (this.#isRetryPlanned) return;
    const { clock, outputScheduler } = this.#deps;
    this.#isRetryPlanned = true;
    clock.setTimer(after(clock.now(), outputScheduler === undefined ? quotaRetryMs : pauseRetryMs), () => {
      this.#isRetryPlanned = false;
      this.#runNext();
    });
  }

  async #awaitActions(pending: PendingOutput, running: Promise<void>, outputs: KeptOutputs | undefined): Promise<void> {
    const counted = this.#running;
    counted.count += 1;
    this.#begunBytes += pending.decodedBytes;
    await running;
    this.#begunBytes -= pending.decodedBytes;
    counted.count -= 1;
    this.#finishWhenKept(pending, outputs);
    this.#runNext();
  }

  #finishWhenKept(pending: PendingOutput, outputs: KeptOutputs | undefined): void {
    if (outputs === undefined) this.#finish(pending);
    else void outputs.kept().then((isKept) => (isKept ? this.#finish(pending) : undefined));
  }

  /** A record stays as long as an earlier one of its key. Otherwise a new owner could repeat `raised` without the `cleared` behind it. */
  #finish(ended: PendingOutput): void {
    const { slot, key } = ended;
    ended.hasEnded = true;
    if (this.#isStopped || slot.phase === 'released' || !ended.isFirst) return;
    let pending: PendingOutput | undefined = ended;
    for (; pending?.hasEnded === true; pending = pending.next) {
      slot.pending.delete(pending);
      this.#size -= 1;
      this.#count(-pending.bytes);
      this.#finished.push(pending);
    }
    if (pending === undefined) slot.lastOutputs.delete(key);
    else pending.isFirst = true;
    this.#deps.finished();
  }
}
