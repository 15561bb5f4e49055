import type { Clock } from '../clock.js';

/** A timeout is this many times the slowest recent answer. */
const margin = 4;
/** The limit, in usual timeouts. One sick peer can have made all the slow answers. */
const growthMax = 3;
const memoryMs = 10_000;

/** A timeout that grows while answers are slow. It is for calls whose fallback costs more than they do, and so would add to an overload. */
export class AdaptiveTimeout {
  readonly #clock: Clock;
  readonly #usualMs: number;
  #grownMs = 0;
  #grownUntil = -Infinity;

  constructor(clock: Clock, usualMs: number) {
    this.#clock = clock;
    this.#usualMs = usualMs;
  }

  /** The timeout of a call that begins at this time. */
  at(nowMs: number): number {
    return nowMs < this.#grownUntil ? this.#grownMs : this.#usualMs;
  }

  /** A call that was sent at this time has its answer. */
  answered(sentMs: number): void {
    const nowMs = this.#clock.now();
    const neededMs = Math.min(Math.ceil(margin * (nowMs - sentMs)), growthMax * this.#usualMs);
    if (neededMs <= this.#usualMs || neededMs < this.at(nowMs)) return;
    this.#grownMs = neededMs;
    this.#grownUntil = nowMs + memoryMs;
  }
}
