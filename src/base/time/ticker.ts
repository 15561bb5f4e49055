import type { CancelTimer, Clock } from '../clock.js';
import { atGrid, nextOnGrid } from './grid.js';

/** The periodic task that a `Ticker` runs. */
export interface TickerUser {
  readonly tickMs: number;
  tick(): void;
  /**
   * Called after a tick, once there has been no activity for two seconds. Returns a longer period, or `undefined` if
   * work may be due.
   */
  rest(): number | undefined;
}

/**
 * A periodic timer that ticks fast during activity and slowly when idle. It keeps ticking while idle, so work for which
 * nobody called `wake` is only delayed.
 */
export class Ticker {
  readonly #clock: Clock;
  readonly #user: TickerUser;
  #cancel: CancelTimer | undefined;
  #dueAt = Infinity;
  /** Whether `wake` was called since the last tick. */
  #isWoken = true;
  /** Time of the last tick that saw activity. */
  #wokenAt = 0;
  #isResting = false;
  #isStopped = false;

  constructor(clock: Clock, user: TickerUser) {
    this.#clock = clock;
    this.#user = user;
  }

  start(): void {
    this.#plan(this.#user.tickMs);
  }

  /** Signals activity, so that the next tick comes within `tickMs`. Cheap enough to call for every message. */
  wake(): void {
    this.#isWoken = true;
    if (!this.#isResting) return;
    this.#isResting = false;
    // Do not reschedule an overdue tick, because its lateness shows that the process was blocked.
    if (nextOnGrid(this.#clock, this.#user.tickMs) >= this.#dueAt) return;
    this.#cancel?.();
    this.#plan(this.#user.tickMs);
  }

  /** Stops the ticker permanently. */
  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
  }

  #plan(periodMs: number): void {
    if (this.#isStopped) return;
    this.#dueAt = nextOnGrid(this.#clock, periodMs);
    this.#cancel = atGrid(this.#clock, periodMs, this.#tick);
  }

  readonly #tick = (): void => {
    const now = this.#clock.now();
    let restMs: number | undefined;
    this.#isResting = false;
    try {
      this.#user.tick();
      if (this.#isWoken || now - this.#dueAt > lateMs) this.#wokenAt = now;
      this.#isWoken = false;
      if (now - this.#wokenAt >= calmMs) restMs = this.#user.rest();
    } finally {
      if (this.#isWoken) restMs = undefined;
      this.#isResting = restMs !== undefined;
      this.#plan(restMs ?? this.#user.tickMs);
    }
  };
}

/** Time without activity after which the ticker may slow down. */
const calmMs = 2000;
/** A tick that is later than this counts as activity: something is keeping the process busy. */
const lateMs = 50;
