import type { MonotonicMs } from '../../../base/clock.ts';
import { replicaLeaseMs } from './replica-leases.ts';

/** A role with up to this many slots is not throttled, because all of them together are little work. */
export const unthrottledSlotsMax = 256;
/** The initial and minimum limit of starts per tick. */
const startsMin = 32;
/** A longer gap between two ticks, which are due every 100 ms, shows that the event loop is busy. */
const lateMs = 140;

/**
 * Limits how many slots (groups of keys) start a takeover or get new followers in one tick, after a node has failed or
 * joined. It applies to large strict roles, which record each such change in the registry, and all nodes process those
 * writes. Thousands together would slow down every round trip of the cluster, including those of the takeovers that
 * calls are waiting for.
 */
export class SlotThrottle {
  /**
   * Slots that a call has waited for since the last tick began. They are not throttled, in this tick or in the next.
   */
  #prioritized = new Set<number>();
  #prioritizedBefore = new Set<number>();
  #startsMax = startsMin;
  #starts = 0;
  #tickedAt = 0;
  /**
   * Since when every tick has reached the limit and left slots for the next one; `undefined` if the last tick did not.
   */
  #behindSince: number | undefined;
  #isBehind = false;

  /** Called when a regular tick begins. The limit grows while ticks run on time, and halves after a late one. */
  beginTick(now: MonotonicMs): void {
    this.#behindSince = this.#isBehind ? (this.#behindSince ?? now) : undefined;
    if (this.#behindSince === undefined) this.#startsMax = startsMin;
    else if (now - this.#tickedAt > lateMs) this.#startsMax = Math.max(startsMin, this.#startsMax / 2);
    // The limit grows only after one lease duration. No takeover writes to the registry before the old owner's lease
    // has expired, so until then punctual ticks say nothing about the load.
    else if (now - this.#behindSince >= replicaLeaseMs) this.#startsMax *= 1.5;
    this.#tickedAt = now;
    this.#starts = 0;
    this.#isBehind = false;
    if (this.#prioritized.size + this.#prioritizedBefore.size > 0) {
      [this.#prioritizedBefore, this.#prioritized] = [this.#prioritized, new Set()];
    }
  }

  prioritize(slot: number): void {
    this.#prioritized.add(slot);
  }

  isPrioritized(slot: number): boolean {
    return this.#prioritized.has(slot) || this.#prioritizedBefore.has(slot);
  }

  /** True if another throttled slot may start in this tick. */
  mayStart(): boolean {
    const mayStart = this.#starts < this.#startsMax;
    this.#isBehind ||= !mayStart;
    return mayStart;
  }

  started(): void {
    this.#starts += 1;
  }
}
