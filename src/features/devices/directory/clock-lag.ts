import { liveLagMs } from '../api/machine/report-order.ts';

/**
 * If at least this many reports have the same lag over `steadyMsMin`, the device's clock is wrong. Other causes give no
 * steady lag: it shrinks for a backlog, and grows for a repeated report.
 */
const steadyCountMin = 3;
const steadyMsMin = 60_000;

/**
 * Tracks how far the timestamps of a device lag behind their arrival. This distinguishes a device with a wrong clock,
 * whose reports must still update its latest values, from one that sends a backlog of old reports.
 */
export class ClockLag {
  #lagMs = 0;
  #sinceMs = 0;
  #count = 0;

  /**
   * Records the next report, whose device timestamp is `ownMs`. Returns whether it was measured just now: its lag is
   * either small or steady.
   */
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
