import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../base/clock.ts';
import type { ConfirmReport, Receipt } from './api.ts';
import type { PendingConfirmation } from './confirm.ts';
import { estimateEventBytes } from './queue-budget.ts';

export interface ConfirmWindowDeps {
  readonly clock: Clock;
  /** How long events may be unconfirmed without any confirmation arriving. */
  readonly timeoutMs: number;
  /** Publishes one value. `onReport` may be called before it returns, and gets a `failure` if the event is not confirmed. */
  publish(
    value: unknown,
    onReport: (receipt: Receipt, failure: ConfirmReport | undefined) => void,
  ): PendingConfirmation | undefined;
  /** Called once with the first event of the source that is not confirmed, when all earlier ones are. */
  onUnconfirmed(report: ConfirmReport, index: number): void;
}

/**
 * The unconfirmed events of one `publishFrom`. Their number and size are limited, which holds the source to the pace of
 * its slowest subscriber.
 *
 * An event has no deadline of its own, because it may rightly wait behind the whole window. Instead, the oldest one fails
 * when no confirmation has arrived for `timeoutMs`. After a failure the window takes no more events.
 */
export class ConfirmWindow {
  /** Number of events that were published, which is also the index of the next one. */
  published = 0;
  /** The sum of the receipts of the confirmed events. */
  readonly receipt: Record<keyof Receipt, number> = { local: 0, nodes: 0, groups: 0, dropped: 0 };
  readonly #deps: ConfirmWindowDeps;
  /** The unconfirmed events by index, oldest first. */
  readonly #pending = new Map<number, PendingConfirmation>();
  #pendingBytes = 0;
  /** The index of the event that is being published, and is not yet in `#pending`. Its local handlers may be running. */
  #publishingIndex = Infinity;
  /** The failed event with the lowest index so far. */
  #failure: { readonly report: ConfirmReport; readonly index: number } | undefined;
  /** When the last confirmation arrived, or the window stopped being empty. */
  #progressAt: MonotonicMs;
  #cancelTimer: CancelTimer | undefined;
  #onProgress: (() => void) | undefined;
  #isClosed = false;

  constructor(deps: ConfirmWindowDeps) {
    this.#deps = deps;
    this.#progressAt = deps.clock.now();
  }

  get hasCapacity(): boolean {
    return this.#isOpen() && this.#pending.size < unconfirmedMax && this.#pendingBytes < unconfirmedBytesMax;
  }

  /** True if every published event is confirmed. */
  get isConfirmed(): boolean {
    return this.#isOpen() && this.#pending.size === 0;
  }

  /** All events before this one are confirmed. It is valid until `close`. */
  get firstUnconfirmedIndex(): number {
    return Math.min(this.published, this.#publishingIndex, this.#failure?.index ?? Infinity, ...this.#pending.keys());
  }

  /** Calls `run` once at the next confirmation, unless an event has failed. It replaces an earlier callback. */
  whenProgress(run: () => void): void {
    this.#onProgress = run;
  }

  /** Publishes a value. Ignores one that the source was already producing when an event failed. */
  add(value: unknown): void {
    if (!this.#isOpen()) return;
    const index = this.published;
    this.published += 1;
    const event = { bytes: 0, isReported: false };
    const outerIndex = this.#publishingIndex;
    this.#publishingIndex = Math.min(outerIndex, index);
    const confirmation = this.#deps.publish(value, (receipt, failure) => {
      event.isReported = true;
      this.#pendingBytes -= event.bytes;
      this.#onReport(index, receipt, failure);
    });
    this.#publishingIndex = outerIndex;
    if (event.isReported || confirmation === undefined) return;
    event.bytes = estimateEventBytes(value);
    this.#pendingBytes += event.bytes;
    if (this.#pending.size === 0) this.#progressAt = this.#deps.clock.now();
    this.#pending.set(index, confirmation);
    if (this.#cancelTimer === undefined) this.#setTimer();
  }

  /** Stops waiting for the unconfirmed events. No callback is called afterwards. */
  close(): void {
    this.#isClosed = true;
    this.#cancelTimer?.();
    for (const confirmation of this.#pending.values()) confirmation.onDeadline();
    this.#pending.clear();
  }

  #isOpen(): boolean {
    return this.#failure === undefined && !this.#isClosed;
  }

  #onReport(index: number, receipt: Receipt, report: ConfirmReport | undefined): void {
    if (this.#isClosed) return;
    if (this.#pending.delete(index)) this.#progressAt = this.#deps.clock.now();
    if (report === undefined) this.#count(receipt);
    else if (index < (this.#failure?.index ?? Infinity)) this.#failure = { report, index };
    const failure = this.#failure;
    if (failure === undefined) {
      const run = this.#onProgress;
      this.#onProgress = undefined;
      run?.();
    } else if ((this.#pending.keys().next().value ?? Infinity) > failure.index) {
      this.close();
      this.#deps.onUnconfirmed(failure.report, failure.index);
    }
  }

  #count({ local, nodes, groups, dropped }: Receipt): void {
    this.receipt.local += local;
    this.receipt.nodes += nodes;
    this.receipt.groups += groups;
    this.receipt.dropped += dropped;
  }

  #setTimer(): void {
    const { clock, timeoutMs } = this.#deps;
    const progressAt = this.#progressAt;
    this.#cancelTimer = clock.setTimer(after(progressAt, timeoutMs), () => {
      this.#cancelTimer = undefined;
      const [oldest] = this.#pending.values();
      if (this.#progressAt === progressAt) oldest?.onDeadline();
      else if (oldest !== undefined) this.#setTimer();
    });
  }
}

/** Maximum number of unconfirmed events. A receiver resends as many results after a reconnect. */
const unconfirmedMax = 1024;

/** Estimated size of the unconfirmed events from which the source pauses. It is far below what a queue may hold. */
const unconfirmedBytesMax = 8 * 1024 * 1024;
