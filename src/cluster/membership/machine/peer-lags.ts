import type { MonotonicMs } from '../../../base/clock.js';

/**
 * How late members are: the delay of a member's event loop as it reported it, and for a suspect the time since it was
 * last heard. Only members that are late have an entry.
 */
export class PeerLags {
  readonly #late = new Map<number, number>();
  readonly #silent = new Map<number, MonotonicMs>();
  #now: MonotonicMs;

  constructor(now: MonotonicMs) {
    this.#now = now;
  }

  /** Sets the current time, which silences are measured up to. */
  reach(now: MonotonicMs): void {
    this.#now = now;
  }

  /** Notes that nothing was heard from a member since `from`. The first call counts. */
  silentFrom(slot: number, from: MonotonicMs): void {
    if (!this.#silent.has(slot)) this.#silent.set(slot, from);
  }

  /** Notes that a member was heard again. Until it reports its own delay, its silence counts as one. */
  heard(slot: number): void {
    const from = this.#silent.get(slot);
    if (from === undefined) return;
    this.#silent.delete(slot);
    this.#late.set(slot, Math.round(this.#now - from));
  }

  /** Notes an answer, with the delay of the member's event loop. */
  answered(slot: number, lagMs: number): void {
    if (lagMs > 0) this.#late.set(slot, lagMs);
    else this.#late.delete(slot);
  }

  forget(slot: number): void {
    this.#late.delete(slot);
    this.#silent.delete(slot);
  }

  /** How late a member is. 0 if it is on time. */
  find(slot: number): number {
    const from = this.#silent.get(slot);
    return from === undefined ? (this.#late.get(slot) ?? 0) : Math.max(0, Math.round(this.#now - from));
  }
}
