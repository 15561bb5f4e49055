import type { CancelTimer, Clock } from '../clock.js';
import { atGrid, nextOnGrid } from './grid.js';

/** What a `Ticker` runs. */
export interface TickerUser {
  readonly tickMs: number;
  tick(): void;
  /** Asked after a tick, when nothing has happened for two seconds. Returns a longer period, or `undefined` if work may be due. */
  rest(): number | undefined;
}

/** Ticks often while something happens, and rarely when nothing does. It never stops, so work that nobody has announced is only late. */
export class Ticker {
  readonly #clock: Clock;
  readonly #user: TickerUser;
  #cancel: CancelTimer | undefined;
  #dueAt = Infinity;
  #isWoken = true;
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

  /** Something has happened, so the next tick comes within `tickMs`. Cheap enough for each message. */
  wake(): void {
    this.#isWoken = true;
    if (!this.#isResting) return;
    this.#isResting = false;
    // A tick that is overdue stays, because its delay shows that the process was blocked.
    if (nextOnGrid(this.#clock, this.#user.tickMs) >= this.#dueAt) return;
    this.#cancel?.();
    this.#plan(this.#user.tickMs);
  }

  /** It cannot be started again. */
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

const calmMs = 2000;
/** A process whose timers are later than this is not idle, whatever keeps it busy. */
const lateMs = 50;
