import { after, type MonotonicMs } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { Random } from '../../../base/random.ts';
import { jitterMs } from '../../../base/random.ts';
import type { SwimParts } from './swim-parts.ts';

/**
 * Schedules attempts to contact failed members. A partition heals only if some node keeps trying, however long ago the
 * members were lost. The whole cluster makes about one attempt per `reconnectPeriodMs` (a third as many after a long
 * time), so each node waits that period times the number of members. An address is kept even after the member table has
 * forgotten its member; the oldest are dropped when there are too many.
 */
export class Reconnect {
  readonly #parts: SwimParts;
  readonly #random: Random;
  /** The time at which each address was lost. */
  readonly #lostAtByAddress: BoundedMap<string, MonotonicMs>;
  #nextAt: MonotonicMs;

  constructor(parts: SwimParts, now: MonotonicMs) {
    this.#parts = parts;
    this.#lostAtByAddress = new BoundedMap(parts.options.reconnectMax);
    this.#random = parts.random.fork('reconnect');
    this.#nextAt = now;
  }

  get nextAt(): number {
    return this.#lostAtByAddress.size === 0 ? Number.POSITIVE_INFINITY : this.#nextAt;
  }

  /** Records the address of a failed member, to try it later. */
  lost(now: MonotonicMs, address: string): void {
    this.#lostAtByAddress.delete(address);
    if (this.#lostAtByAddress.size === 0) this.#nextAt = after(now, this.#waitMs(0));
    this.#lostAtByAddress.set(address, now);
  }

  /** Stops trying an address, because a member is there again or has left on purpose. */
  found(address: string): void {
    this.#lostAtByAddress.delete(address);
  }

  /** Returns the address to try now, if it is time. */
  tick(now: MonotonicMs): string | undefined {
    if (now < this.nextAt) return undefined;
    let index = this.#random.below(this.#lostAtByAddress.size);
    for (const [address, at] of this.#lostAtByAddress) {
      if (index > 0) {
        index -= 1;
        continue;
      }
      this.#nextAt = after(now, this.#waitMs(now - at));
      this.#parts.counts['reconnect-tried'] += 1;
      return address;
    }
    return undefined;
  }

  #waitMs(ageMs: number): number {
    const { options, table } = this.#parts;
    const slowdownFactor = 1 + 2 * Math.min(1, ageMs / decayMs);
    const intervalMs = options.reconnectPeriodMs * table.liveCount * slowdownFactor;
    const minMs = options.reconnectPeriodMs * periodsMin;
    return jitterMs(this.#random, Math.max(minMs, Math.min(intervalMs, waitMaxMs)), 0.25);
  }
}

/** After this time a lost member is tried a third as often. */
const decayMs = 600_000;
/**
 * Minimum interval between this node's attempts, in reconnect periods. It applies when the node is alone or nearly so.
 */
const periodsMin = 3;
const waitMaxMs = 300_000;
