import { setImmediate as nextTurn } from 'node:timers/promises';
import {
  type CancelTimer,
  type Clock,
  type MonotonicMs,
  toMonotonicMs,
  toWallMs,
  type WallMs,
} from '../../../base/clock.ts';

/**
 * Simulated clock of a dry run of rules, which jumps from timer to timer. Each rule sets only one timer, however many
 * devices it tracks, so a sorted list is fast enough.
 */
export class DryRunClock implements Clock {
  readonly #timers: { readonly at: number; readonly fire: () => void }[] = [];
  readonly #startMs: number;
  #now = 0;

  constructor(startMs: number) {
    this.#startMs = startMs;
  }

  now(): MonotonicMs {
    return toMonotonicMs(this.#now);
  }

  wallMs(): WallMs {
    return toWallMs(this.#startMs + this.#now);
  }

  setTimer(at: MonotonicMs, fire: () => void): CancelTimer {
    const timer = { at: Math.max(at, this.#now), fire };
    this.#timers.splice(this.#timers.findLastIndex((other) => other.at <= timer.at) + 1, 0, timer);
    return () => {
      if (this.#timers.includes(timer)) this.#timers.splice(this.#timers.indexOf(timer), 1);
    };
  }

  afterTurn(run: () => void): void {
    this.setTimer(this.now(), run);
  }

  /** True if a timer is due in one second or later, so that more could happen in a longer run. */
  get hasPlans(): boolean {
    return this.#timers.some(({ at }) => at >= this.#now + 1000);
  }

  /** Advances the time without firing timers, for a caller that sets none. The time never goes back. */
  jumpTo(wallMs: number): void {
    this.#now = Math.max(this.#now, wallMs - this.#startMs);
  }

  /** Fires the timers up to this time, and lets promises settle after each. The time never goes back. */
  async runTo(wallMs: number, shouldStop: () => boolean): Promise<void> {
    const end = Math.max(this.#now, wallMs - this.#startMs);
    await nextTurn();
    for (let next = this.#timers[0]; next !== undefined && next.at <= end; next = this.#timers[0]) {
      if (shouldStop()) return;
      this.#timers.shift();
      this.#now = next.at;
      next.fire();
      await nextTurn();
    }
    this.#now = end;
  }
}
