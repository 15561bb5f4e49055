import type { MonotonicMs } from '../../../base/clock.ts';

/**
 * Tracks the lag of members, for `Member.lagMs`: the event loop delay that a member reported or, after a failed probe,
 * the duration of its silence. Only lagging members have an entry, under their slot (their index in the member table).
 */
export class PeerLags {
  readonly #lagMsBySlot = new Map<number, number>();
  readonly #silentSinceBySlot = new Map<number, MonotonicMs>();
  #now: MonotonicMs;

  constructor(now: MonotonicMs) {
    this.#now = now;
  }

  /** Sets the current time, up to which silences are measured. */
  advanceTo(now: MonotonicMs): void {
    this.#now = now;
  }

  /** Records that a member has been silent since `from`. Later calls do not move the start. */
  silentFrom(slot: number, from: MonotonicMs): void {
    if (!this.#silentSinceBySlot.has(slot)) this.#silentSinceBySlot.set(slot, from);
  }

  /** Ends a member's silence. Its duration counts as the lag until the member reports its own delay. */
  endSilence(slot: number): void {
    const from = this.#silentSinceBySlot.get(slot);
    if (from === undefined) return;
    this.#silentSinceBySlot.delete(slot);
    this.#lagMsBySlot.set(slot, Math.round(this.#now - from));
  }

  /** Records the event loop delay that a member reported in an ack. */
  recordLag(slot: number, lagMs: number): void {
    if (lagMs > 0) this.#lagMsBySlot.set(slot, lagMs);
    else this.#lagMsBySlot.delete(slot);
  }

  forget(slot: number): void {
    this.#lagMsBySlot.delete(slot);
    this.#silentSinceBySlot.delete(slot);
  }

  /** A member's lag in milliseconds. 0 if it is on time. */
  find(slot: number): number {
    const from = this.#silentSinceBySlot.get(slot);
    return from === undefined ? (this.#lagMsBySlot.get(slot) ?? 0) : Math.max(0, Math.round(this.#now - from));
  }
}
