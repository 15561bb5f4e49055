import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import type { ConfirmListener, ConfirmOutcome, EventCopy } from '../outlet.ts';

/**
 * One delivery confirmation for many events that the MQTT broker forwards to other nodes, which is much cheaper than a
 * promise and a timer per event. It accepts events until the end of the current event loop turn. A *copy* is one event
 * for one node, and `missing` resolves when every copy has an outcome, or at the deadline.
 */
export class SharedConfirmation implements ConfirmListener {
  readonly level = 'delivered';
  /** The number of copies that were refused, lost, or not confirmed in time. */
  readonly missing: Promise<number>;
  readonly #cancelDeadline: CancelTimer;
  /** Callbacks with which the send queues release events that still have no outcome at the deadline. */
  readonly #releases: (() => void)[] = [];
  /** `undefined` once `missing` has resolved. */
  #resolve: ((missing: number) => void) | undefined;
  #copyCount = 0;
  #settledCount = 0;
  #confirmedCount = 0;
  #isClosed = false;

  constructor(clock: Clock) {
    this.missing = new Promise((resolve) => {
      this.#resolve = resolve;
    });
    this.#cancelDeadline = clock.setTimer(after(clock.now(), deadlineMs), () => this.#end());
    clock.afterTurn(() => {
      this.#isClosed = true;
      this.#endIfSettled();
    });
  }

  get hasCapacity(): boolean {
    return !this.#isClosed && this.#copyCount < copiesMax;
  }

  /**
   * Adds an event that is addressed to `copies` nodes. The send queues of `accepted` of them have taken it, and the
   * other copies count as missing.
   */
  count(copies: number, accepted: number): void {
    this.#copyCount += copies;
    this.#settledCount += copies - accepted;
  }

  settle(_copy: EventCopy, outcome: ConfirmOutcome): void {
    this.#settledCount += 1;
    if (outcome === 'confirmed') this.#confirmedCount += 1;
    this.#endIfSettled();
  }

  resent(): void {
    // Nothing to do: the receiver drops duplicates.
  }

  /**
   * Registers the cleanup of a send queue. It runs if the deadline passes with unsettled copies, or immediately if the
   * confirmation has already ended.
   */
  whenOver(run: () => void): void {
    if (this.#resolve === undefined) run();
    else this.#releases.push(run);
  }

  #endIfSettled(): void {
    if (this.#isClosed && this.#settledCount === this.#copyCount) this.#end();
  }

  #end(): void {
    this.#cancelDeadline();
    this.#resolve?.(this.#copyCount - this.#confirmedCount);
    this.#resolve = undefined;
    if (this.#settledCount < this.#copyCount) for (const release of this.#releases) release();
    this.#releases.length = 0;
  }
}

/** Confirmation timeout. A delivery involves no handler, so it takes longer only if a node is unreachable. */
const deadlineMs = 5000;

/** Maximum copies per confirmation, so that the first events of a long turn do not wait for the last. */
const copiesMax = 256;
