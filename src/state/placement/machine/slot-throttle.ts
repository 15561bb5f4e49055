import type { MonotonicMs } from '../../../base/clock.js';
import { replicaLeaseMs } from './replica-leases.js';

/** A role with up to this many slots is not throttled: all of them together are little work. */
export const unthrottledSlotsMax = 256;
const startsMin = 32;
/** Ticks come every 100 ms. A longer time between two shows that the event loop is busy. */
const lateMs = 140;

/**
 * Limits how many slots of a large strict role begin to get an owner or replicas in one tick. Each of them costs claims in the registry, which all
 * nodes process. Thousands at once would make every round trip of the cluster slow, also those of the takeovers that calls wait for.
 */
export class SlotThrottle {
  /** Slots that a call has waited for since the last tick began, and in the time before. They do not wait for their turn. */
  #wanted = new Set<number>();
  #wantedBefore = new Set<number>();
  #startsMax = startsMin;
  #starts = 0;
  #tickedAt = 0;
  /** Since when each tick has left slots for the next one. */
  #behindSince: number | undefined;
  #isBehind = false;

  /** A regular tick begins. The limit grows while ticks come in time. */
  beginTick(now: MonotonicMs): void {
    this.#behindSince = this.#isBehind ? (this.#behindSince ?? now) : undefined;
    if (this.#behindSince === undefined) this.#startsMax = startsMin;
    else if (now - this.#tickedAt > lateMs) this.#startsMax = Math.max(startsMin, this.#startsMax / 2);
    // No claim is written before the lease of the old owner has ended, so until then the load does not show.
    else if (now - this.#behindSince >= replicaLeaseMs) this.#startsMax *= 1.5;
    this.#tickedAt = now;
    this.#starts = 0;
    this.#isBehind = false;
    if (this.#wanted.size + this.#wantedBefore.size > 0) [this.#wantedBefore, this.#wanted] = [this.#wanted, new Set()];
  }

  want(slot: number): void {
    this.#wanted.add(slot);
  }

  isWanted(slot: number): boolean {
    return this.#wanted.has(slot) || this.#wantedBefore.has(slot);
  }

  /** Asked before a slot begins that is not wanted. */
  mayStart(): boolean {
    const mayStart = this.#starts < this.#startsMax;
    this.#isBehind ||= !mayStart;
    return mayStart;
  }

  started(): void {
    this.#starts += 1;
  }
}
