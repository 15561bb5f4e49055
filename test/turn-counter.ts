import type { Clock } from '../src/base/clock.ts';
import { endTurnWith } from '../src/base/time/slices.ts';

/** Counts work, and keeps the most that one turn of the event loop had. */
export class TurnCounter {
  total = 0;
  most = 0;
  readonly #clock: Clock;
  #now = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(count = 1): void {
    if (this.#now === 0) endTurnWith(this.#clock, () => (this.#now = 0));
    this.#now += count;
    this.total += count;
    this.most = Math.max(this.most, this.#now);
  }
}
