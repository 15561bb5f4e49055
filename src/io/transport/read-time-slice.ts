import type { Clock, MonotonicMs } from '../../base/clock.js';
import { readingMsMax } from './transport-defaults.js';

/**
 * Minimum length of the slice for prioritized connections (`reserved`). An MQTT client's first packets cost several
 * times as much as its CONNECT, so with less time the admitted clients would fall behind.
 */
const reservedMsMin = 12;

/**
 * Limits the time that a group of connections spends reading in one event loop turn. That time budget is the slice.
 * Otherwise megabytes from many busy peers would be read in one turn, delaying timers, probes and responses. Once the
 * limit is reached, connections queue up, and at least one of them is read in each turn.
 */
export class ReadTimeSlice {
  readonly #clock: Clock;
  readonly #sliceMs: number;
  /**
   * Reads within this time after `#sliceStartedAt` belong to the same slice, even in a later turn. That saves scheduling an
   * end-of-turn callback for each of many calls in quick succession. It is 0 if the slice is shorter than
   * `readingMsMax`, the slice of connections between nodes; client connections use such short slices.
   */
  readonly #graceMs: number;
  #waiting: (() => void)[] = [];
  /** True while a callback is scheduled that ends the slice and runs the queued reads. */
  #isTurnEndScheduled = false;
  /** True once the current slice has used up its time. */
  #isTimeUsedUp = false;
  #sliceStartedAt: MonotonicMs;
  #reserved: ReadTimeSlice | undefined;

  constructor(clock: Clock, sliceMs: number) {
    this.#clock = clock;
    this.#sliceMs = sliceMs;
    this.#graceMs = sliceMs < readingMsMax ? 0 : 1;
    this.#sliceStartedAt = clock.now();
  }

  /**
   * A second, separate time slice for prioritized connections, so that their reads do not queue behind those of
   * ordinary ones.
   */
  get reserved(): ReadTimeSlice {
    this.#reserved ??= new ReadTimeSlice(this.#clock, Math.max(this.#sliceMs, reservedMsMin));
    return this.#reserved;
  }

  /** Whether a connection may deliver bytes now. After delivering, it MUST call `mayReadMore`. */
  mayRead(): boolean {
    if (!this.#isTurnEndScheduled && !this.#isInGrace(this.#clock.now())) this.#startSlice();
    return !this.#isTimeUsedUp;
  }

  /** Accounts for a delivery, and returns whether the connection may deliver more in this turn. */
  mayReadMore(): boolean {
    const now = this.#clock.now();
    // The delivery began within the grace time and ended after it. Its slice keeps the earlier start, so that the
    // delivery is counted.
    if (!this.#isTurnEndScheduled && !this.#isInGrace(now)) this.#startSlice(this.#sliceStartedAt);
    this.#isTimeUsedUp ||= now - this.#sliceStartedAt >= this.#sliceMs;
    return !this.#isTimeUsedUp;
  }

  /** Queues `read` for the end of this turn or a later one, in FIFO order. */
  readLater(read: () => void): void {
    this.#waiting.push(read);
    if (!this.#isTurnEndScheduled) this.#startSlice();
  }

  /** Runs other work of a connection now if the slice has time left, and otherwise queues it like `readLater`. */
  runSoon(work: () => void): void {
    if (!this.mayRead()) return this.readLater(work);
    work();
    this.mayReadMore();
  }

  #isInGrace(now: MonotonicMs): boolean {
    // Use the absolute value, because time jumps back when a test removes its fake timers.
    return Math.abs(now - this.#sliceStartedAt) < this.#graceMs;
  }

  #startSlice(begunAt = this.#clock.now()): void {
    this.#isTurnEndScheduled = true;
    this.#sliceStartedAt = begunAt;
    this.#clock.afterTurn(this.#runQueuedReads);
  }

  readonly #runQueuedReads = (): void => {
    this.#isTimeUsedUp = false;
    if (this.#waiting.length === 0) {
      this.#isTurnEndScheduled = false;
      return;
    }
    this.#sliceStartedAt = this.#clock.now();
    const waiting = this.#waiting;
    this.#waiting = [];
    let readCount = 0;
    let hasTime = true;
    try {
      for (const read of waiting) {
        readCount += 1;
        read();
        hasTime = this.mayReadMore();
        if (!hasTime) break;
      }
    } finally {
      if (readCount < waiting.length) this.#waiting = [...waiting.slice(readCount), ...this.#waiting];
      // If connections still wait, the rest of this turn and the next turn share one time limit.
      if (!hasTime || this.#waiting.length > 0) this.#clock.afterTurn(this.#afterNextTurn);
      else this.#isTurnEndScheduled = false;
    }
  };

  /**
   * Waits for the end of the next turn. That takes two calls of `afterTurn`, because one at the end of a turn still
   * runs in that turn.
   */
  readonly #afterNextTurn = (): void => this.#clock.afterTurn(this.#runQueuedReads);
}
