import { liveLagMs } from '../api/machine/report-order.js';

/** This many reports with one lag, over this time, come from a clock that is wrong. Those of a backlog catch up, and a repeated one falls back. */
const steadyCountMin = 3;
const steadyMsMin = 60_000;

/** Follows how far the times of a device lie behind their arrival. */
export class ClockLag {
  #lagMs = 0;
  #sinceMs = 0;
  #count = 0;

  /** Takes the next report, and says whether it was measured just now. */
  isLive(nowMs: number, ownMs: number): boolean {
    const lagMs = nowMs - ownMs;
    if (this.#count === 0 || Math.abs(lagMs - this.#lagMs) > liveLagMs) {
      this.#lagMs = lagMs;
      this.#sinceMs = nowMs;
      this.#count = 0;
    }
    this.#count += 1;
    return Math.abs(lagMs) <= liveLagMs || (this.#count >= steadyCountMin && nowMs - this.#sinceMs >= steadyMsMin);
  }
}
