import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { readingMsMax } from './transport-defaults.ts';

/**
 * Minimum length of the slice for prioritized connections, such as MQTT clients that have been admitted. The packets
 * that such a client sends next cost several times as much as its CONNECT, so with no more time than new connections
 * get, the admitted clients would fall behind.
 */
const prioritizedMsMin = 12;

/**
 * Limits the time that a group of connections spends reading in one event loop turn. That time budget is the slice.
 * Otherwise megabytes from many busy peers would be read in one turn, delaying timers, probes and responses. Once the
 * limit is reached, connections queue up, and at least one of them is read in each turn.
 */
export class ReadTimeSlice {
  readonly #clock: Clock;
  readonly #sliceMs: number;
  /**
   * An optimization for many small reads in quick succession. Each new slice must schedule a callback that ends it, so
   * reads within this time after `#sliceStartedAt` count toward the previous slice instead, even in a later turn.
   *
   * It is 1 ms for slices at least as long as those of connections between nodes (`readingMsMax`), and 0 for the
   * shorter slices of client connections.
   */
  readonly #graceMs: number;
  #waiting: (() => void)[] = [];
  /** True while a callback is scheduled that ends the slice and runs the queued reads. */
  #isTurnEndScheduled = false;
  /** True once the current slice has used up its time. */
  #isTimeUsedUp = false;
  #sliceStartedAt: MonotonicMs;
  #prioritized: ReadTimeSlice | undefined;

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
    this.#prioritized ??= new ReadTimeSlice(this.#clock, Math.max(this.#sliceMs, prioritizedMsMin));
    return this.#prioritized;
  }

  /** Whether a connection may deliver bytes now. After delivering, it MUST call `mayReadMore`. */
  mayRead(): boolean {
    if (!this.#isTurnEndScheduled && !this.#isInGrace(this.#clock.now())) this.#startSlice();
    return !this.#isTimeUsedUp;
  }

  /** Accounts for a delivery, and returns whether the connection may deliver more in this turn. */
  mayReadMore(): boolean {
    const now = this.#clock.now();
    // `mayRead` starts no slice during the grace time. If this delivery has outlasted the grace time, start one now, and
    // date it back so that the delivery counts against it.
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
    if (!this.mayRead()) {
      this.readLater(work);
      return;
    }
    work();
    // This counts the time of the work against the slice.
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
    let finishedCount = 0;
    let hasTime = true;
    try {
      for (const read of waiting) {
        finishedCount += 1;
        read();
        hasTime = this.mayReadMore();
        if (!hasTime) break;
      }
    } finally {
      if (finishedCount < waiting.length) this.#waiting = [...waiting.slice(finishedCount), ...this.#waiting];
      // If the time is used up or reads are still queued, keep this slice until the end of the next turn. Otherwise the
      // reads of that turn would get a new slice immediately after this one.
      if (!hasTime || this.#waiting.length > 0) this.#clock.afterTurn(this.#afterNextTurn);
      else this.#isTurnEndScheduled = false;
    }
  };

  /**
   * Defers the queued reads by a second round of `afterTurn`. The clock runs two rounds at the end of each turn, so only
   * a callback that is deferred twice is certain to run in the next turn.
   */
  readonly #afterNextTurn = (): void => this.#clock.afterTurn(this.#runQueuedReads);
}
