import type { MonotonicMs } from '../../../base/clock.js';

/**
 * Members that returned in the same life after they had been removed. The verdict was wrong, so for ten minutes their
 * suspicions have the maximum length, up to `patientMaxMs`. A member that is partitioned again and again for less than that is then
 * removed once instead of each time. The cost: if it really fails soon after its return, it is removed later.
 * It still becomes suspect at the usual time.
 */
export class WrongVerdicts {
  readonly #at = new Map<number, MonotonicMs>();

  add(now: MonotonicMs, slot: number): void {
    this.#at.delete(slot);
    this.#at.set(slot, now);
  }

  /** Returns true if the member returned from a wrong verdict in the last ten minutes. */
  isRecent(now: MonotonicMs, slot: number): boolean {
    const at = this.#at.get(slot);
    if (at === undefined) return false;
    if (now - at < recentMs) return true;
    this.#at.delete(slot);
    return false;
  }

  forget(slot: number): void {
    this.#at.delete(slot);
  }
}

/** The length of Rapid's experiments, in which nodes are partitioned every 40 seconds. */
const recentMs = 600_000;
