import type { MonotonicMs } from '../../../base/clock.js';

/**
 * Tracks members that returned without a restart after they had been declared failed, by slot (their index in the
 * member table). That verdict was wrong, so for ten minutes a suspicion of such a member has the maximum length, up to
 * `patientMaxMs`. A member that is repeatedly partitioned for less than that is then removed once instead of each time.
 * The cost: if it really fails soon after its return, it is removed later. It still becomes suspect as early as any
 * other member.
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

/**
 * How long a wrong verdict is remembered. This is the length of the experiments in the Rapid paper, in which nodes are
 * partitioned every 40 seconds.
 */
const recentMs = 600_000;
