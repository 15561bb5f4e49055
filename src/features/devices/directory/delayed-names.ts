import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { nextOnGrid } from '../../../base/time/grid.ts';

/**
 * Called with a name that is due. It may process other names too, and then returns the total count, which is at most
 * `capacity`.
 */
export type OnDue = (name: string, capacity: number) => number | void;

/** The timing of a `DelayedNames`. */
export interface Delays {
  readonly delayMs: number;
  /**
   * Names that become due in quick succession are released together, at multiples of this time on the wall clock. All
   * nodes then release theirs at the same moments, so the receivers share their writes and syncs among all of them.
   */
  readonly gapMs: number;
  /** Time until the next release after one that has reached its limit of `namesPerGap` names. */
  readonly backlogGapMs: number;
}

/** A delay queue that releases each name a fixed time after it was added, with one timer for all names. */
export class DelayedNames {
  readonly #clock: Clock;
  readonly #delays: Delays;
  readonly #onDue: OnDue;
  readonly #dueAt = new Map<string, MonotonicMs>();
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, delays: Delays, onDue: OnDue) {
    this.#clock = clock;
    this.#delays = delays;
    this.#onDue = onDue;
  }

  has(name: string): boolean {
    return this.#dueAt.has(name);
  }

  /** Adds a name. One that is already pending keeps its due time. */
  add(name: string): void {
    if (this.#dueAt.has(name)) return;
    const dueAt = after(this.#clock.now(), this.#delays.delayMs);
    this.#dueAt.set(name, dueAt);
    this.#cancel ??= this.#clock.setTimer(dueAt, () => this.#release());
  }

  /** Removes a name, and returns whether it was pending. */
  delete(name: string): boolean {
    return this.#dueAt.delete(name);
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#dueAt.clear();
  }

  #release(): void {
    const now = this.#clock.now();
    let capacity = namesPerGap;
    for (const [name, dueAt] of this.#dueAt) {
      if (dueAt > now || capacity === 0) {
        this.#cancel = this.#clock.setTimer(this.#findNextRelease(now, dueAt), () => this.#release());
        return;
      }
      this.#dueAt.delete(name);
      capacity -= this.#onDue(name, capacity) ?? 1;
    }
    this.#cancel = undefined;
  }

  #findNextRelease(now: MonotonicMs, dueAt: MonotonicMs): MonotonicMs {
    const { gapMs, backlogGapMs } = this.#delays;
    if (dueAt <= now) return after(now, backlogGapMs);
    return dueAt - now >= gapMs ? dueAt : nextOnGrid(this.#clock, gapMs);
  }
}

const namesPerGap = 250;
