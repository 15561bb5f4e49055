import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { SwimParts } from './swim-parts.ts';

/**
 * Decides when the next gossip round is due, in which this node sends its queued updates to a few members. That is
 * after a gossip period while there are fresh updates (those that were sent only a few times), and after the longer
 * probe period if there are only older ones. Without updates there is no round.
 */
export class GossipRounds {
  readonly #parts: SwimParts;
  #freshUpdatesDueAt: MonotonicMs;
  #olderUpdatesDueAt: MonotonicMs;

  constructor(parts: SwimParts, now: MonotonicMs) {
    this.#parts = parts;
    this.#freshUpdatesDueAt = now;
    this.#olderUpdatesDueAt = now;
  }

  /** When the next round is due, or Infinity if nothing is queued. `isHurried` treats all updates as fresh. */
  nextAt(isHurried: boolean): number {
    const { updateQueue: gossip, broadcastQueue: spreads } = this.#parts;
    if (gossip.size + spreads.size === 0) return Number.POSITIVE_INFINITY;
    return isHurried || gossip.hasFresh || spreads.hasFresh ? this.#freshUpdatesDueAt : this.#olderUpdatesDueAt;
  }

  /** Records that a round starts now. Missed rounds are skipped. */
  roundStarted(now: MonotonicMs): void {
    const { gossipPeriodMs, probePeriodMs } = this.#parts.options;
    const next = after(this.#freshUpdatesDueAt, gossipPeriodMs);
    this.#freshUpdatesDueAt = next > now ? next : after(now, gossipPeriodMs);
    this.#olderUpdatesDueAt = after(now, Math.max(gossipPeriodMs, probePeriodMs));
  }
}
