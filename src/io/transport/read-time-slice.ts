import type { Clock, MonotonicMs } from '../../base/clock.js';
import { readingMsMax } from './transport-defaults.js';

/** The first packets of a client cost several times as much as its CONNECT, so with less time the admitted clients would fall behind. */
const reservedMsMin = 12;

/**
 * Limits the time that reading takes in one turn of the event loop, for all connections that share it. Without it, megabytes from many
 * busy peers are read in one turn, and timers, probes and answers wait for all of them. After the limit, connections take turns: at least
 * one of them is read in each turn of the loop.
 */
export class ReadTimeSlice {
  readonly #clock: Clock;
  readonly #sliceMs: number;
  /**
   * Reads within this time after `#begunAt` count for that slice, even in a later turn. So calls in quick succession need no `afterTurn` each.
   * The short slices of clients have none.
   */
  readonly #graceMs: number;
  #waiting: (() => void)[] = [];
  /** True from the first read of a turn that is beyond `#graceMs`, until the end of that turn. */
  #isTurn = false;
  #isSpent = false;
  #begunAt: MonotonicMs;
  #reserved: ReadTimeSlice | undefined;

  constructor(clock: Clock, sliceMs: number) {
    this.#clock = clock;
    this.#sliceMs = sliceMs;
    this.#graceMs = sliceMs < readingMsMax ? 0 : 1;
    this.#begunAt = clock.now();
  }

  /** A second time slice, see `Connection.reserveReadTime`. */
  get reserved(): ReadTimeSlice {
    this.#reserved ??= new ReadTimeSlice(this.#clock, Math.max(this.#sliceMs, reservedMsMin));
    return this.#reserved;
  }

  /** Says whether a connection may deliver bytes now. After it did, it MUST call `mayReadMore`. */
  mayRead(): boolean {
    if (!this.#isTurn && !this.#isInGrace(this.#clock.now())) this.#beginTurn();
    return !this.#isSpent;
  }

  /** Bytes were delivered. Says whether the connection may deliver more in this turn. */
  mayReadMore(): boolean {
    const now = this.#clock.now();
    if (!this.#isTurn && !this.#isInGrace(now)) this.#beginTurn(this.#begunAt);
    this.#isSpent ||= now - this.#begunAt >= this.#sliceMs;
    return !this.#isSpent;
  }

  /** Calls `read` after this turn or a later one, in the order of these calls. */
  readLater(read: () => void): void {
    this.#waiting.push(read);
    if (!this.#isTurn) this.#beginTurn();
  }

  /** Runs other work of a connection now if the turn has time left, and otherwise like `readLater`. */
  runSoon(work: () => void): void {
    if (!this.mayRead()) return this.readLater(work);
    work();
    this.mayReadMore();
  }

  #isInGrace(now: MonotonicMs): boolean {
    // The time goes back when a test removes its fake timers.
    return Math.abs(now - this.#begunAt) < this.#graceMs;
  }

  #beginTurn(begunAt = this.#clock.now()): void {
    this.#isTurn = true;
    this.#begunAt = begunAt;
    this.#clock.afterTurn(this.#takeTurns);
  }

  readonly #takeTurns = (): void => {
    this.#isSpent = false;
    if (this.#waiting.length === 0) {
      this.#isTurn = false;
      return;
    }
    this.#begunAt = this.#clock.now();
    const waiting = this.#waiting;
    this.#waiting = [];
    let done = 0;
    let hasTime = true;
    try {
      for (const read of waiting) {
        done += 1;
        read();
        hasTime = this.mayReadMore();
        if (!hasTime) break;
      }
    } finally {
      if (done < waiting.length) this.#waiting = [...waiting.slice(done), ...this.#waiting];
      // If connections still wait, the rest of this turn and the next turn share one time limit.
      if (!hasTime || this.#waiting.length > 0) this.#clock.afterTurn(this.#afterNextTurn);
      else this.#isTurn = false;
    }
  };

  /** `afterTurn` at the end of a turn still runs in the same turn. Calling it twice waits for the end of the next one. */
  readonly #afterNextTurn = (): void => this.#clock.afterTurn(this.#takeTurns);
}
