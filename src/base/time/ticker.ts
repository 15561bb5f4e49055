import type { CancelTimer, Clock } from '../clock.ts';
import { atGrid, nextOnGrid } from './grid.ts';

/** The periodic task that a `Ticker` runs. */
export interface TickerTask {
  readonly tickMs: number;
  tick(): void;
  /**
   * Called after a tick, once there has been no activity for two seconds. Returns a longer period, or `undefined` if
   * work may be due.
   */
  idlePeriodMs(): number | undefined;
}

/**
 * A periodic timer that ticks fast during activity and slowly when idle, so that an idle node uses little CPU time. The
 * owner signals activity with `wake`. The timer keeps ticking while idle, so work for which nobody called `wake` is
 * only delayed. Ticks fall on multiples of their period on the wall clock (the grid), so that timers share their
 * wakeups.
 */
export class Ticker {
  readonly #clock: Clock;
  readonly #task: TickerTask;
  #cancel: CancelTimer | undefined;
  /** Time of the next scheduled tick. */
  #dueAt = Infinity;
  /** Whether `wake` was called since the last tick. */
  #hasActivity = true;
  /** Time of the last tick that saw activity. */
  #lastActivityAt = 0;
  #isIdle = false;
  #isStopped = false;

  constructor(clock: Clock, task: TickerTask) {
    this.#clock = clock;
    this.#task = task;
  }

  start(): void {
    this.#schedule(this.#task.tickMs);
  }

  /** Signals activity, so that the next tick comes within `tickMs`. Cheap enough to call for every message. */
  wake(): void {
    this.#hasActivity = true;
    if (!this.#isIdle) return;
    this.#isIdle = false;
    // Do not reschedule an overdue tick, because its lateness shows that the process was blocked.
    if (nextOnGrid(this.#clock, this.#task.tickMs) >= this.#dueAt) return;
    this.#cancel?.();
    this.#schedule(this.#task.tickMs);
  }

  /** Stops the ticker permanently. */
  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
  }

  #schedule(periodMs: number): void {
    if (this.#isStopped) return;
    this.#dueAt = nextOnGrid(this.#clock, periodMs);
    this.#cancel = atGrid(this.#clock, periodMs, this.#tick);
  }

  readonly #tick = (): void => {
    const now = this.#clock.now();
    let idlePeriodMs: number | undefined;
    this.#isIdle = false;
    try {
      this.#task.tick();
      if (this.#hasActivity || now - this.#dueAt > lateMs) this.#lastActivityAt = now;
      this.#hasActivity = false;
      if (now - this.#lastActivityAt >= idleAfterMs) idlePeriodMs = this.#task.idlePeriodMs();
    } finally {
      // If the task called `wake` while it computed its idle period, keep ticking fast.
      if (this.#hasActivity) idlePeriodMs = undefined;
      this.#isIdle = idlePeriodMs !== undefined;
      this.#schedule(idlePeriodMs ?? this.#task.tickMs);
    }
  };
}

/** Time without activity after which the ticker may slow down. */
const idleAfterMs = 2000;
/** A tick that is later than this counts as activity: something is keeping the process busy. */
const lateMs = 50;
