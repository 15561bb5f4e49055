import type { MonotonicMs } from '../../../base/clock.ts';

/**
 * Tracks members that were declared failed by mistake, which shows when they return without a restart. For the next ten
 * minutes, such a member gets the longest suspicion timeout, up to the option `patientMaxMs`. A member that is
 * repeatedly partitioned for less than that is then removed once instead of each time. The cost: if it really fails
 * soon after its return, it is removed later. It still becomes suspect as early as any other member.
 *
 * A slot is the member's index in the member table.
 */
export class WrongVerdicts {
  readonly #returnedAtBySlot = new Map<number, MonotonicMs>();

  add(now: MonotonicMs, slot: number): void {
    this.#returnedAtBySlot.delete(slot);
    this.#returnedAtBySlot.set(slot, now);
  }

  /** Returns true if the member returned from a wrong verdict in the last ten minutes. */
  isRecent(now: MonotonicMs, slot: number): boolean {
    const at = this.#returnedAtBySlot.get(slot);
    if (at === undefined) return false;
    if (now - at < recentMs) return true;
    this.#returnedAtBySlot.delete(slot);
    return false;
  }

  forget(slot: number): void {
    this.#returnedAtBySlot.delete(slot);
  }
}

/**
 * How long a mistake is remembered. This is the length of the experiments in the paper on the Rapid membership
 * protocol, in which nodes are partitioned every 40 seconds.
 */
const recentMs = 600_000;
