import { after, type MonotonicMs } from '../../../base/clock.js';
import { BoundedMap } from '../../../base/collections/bounded-map.js';
import type { Random } from '../../../base/random.js';
import { jitterMs } from '../../../base/random.js';
import type { SwimParts } from './swim-parts.js';

/**
 * Decides when to try which lost member again. Partitions only heal if some node tries, however long ago the members
 * were lost. The whole cluster tries about once per `reconnectPeriodMs` (a third as often after a long time), and
 * each node does its share. Addresses are kept longer than tombstones; the oldest are dropped when there are too
 * many.
 */
export class Reconnect {
  readonly #parts: SwimParts;
  readonly #random: Random;
  readonly #lost: BoundedMap<string, MonotonicMs>;
  #nextAt: MonotonicMs;

  constructor(parts: SwimParts, now: MonotonicMs) {
    this.#parts = parts;
    this.#lost = new BoundedMap(parts.options.reconnectMax);
    this.#random = parts.random.fork('reconnect');
    this.#nextAt = now;
  }

  get nextAt(): number {
    return this.#lost.size === 0 ? Number.POSITIVE_INFINITY : this.#nextAt;
  }

  /** Notes that a member failed. Its address may answer again one day. */
  lost(now: MonotonicMs, address: string): void {
    this.#lost.delete(address);
    if (this.#lost.size === 0) this.#nextAt = after(now, this.#waitMs(0));
    this.#lost.set(address, now);
  }

  /** Notes that a node is at this address again, or that it left for good. */
  found(address: string): void {
    this.#lost.delete(address);
  }

  /** Returns the address to try now, if it is time. */
  tick(now: MonotonicMs): string | undefined {
    if (now < this.nextAt) return undefined;
    let index = this.#random.below(this.#lost.size);
    for (const [address, at] of this.#lost) {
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
    const decay = 1 + 2 * Math.min(1, ageMs / decayMs);
    const shareMs = options.reconnectPeriodMs * table.liveCount * decay;
    const leastMs = options.reconnectPeriodMs * leastPeriods;
    return jitterMs(this.#random, Math.max(leastMs, Math.min(shareMs, longestMs)), 0.25);
  }
}

/** After this time a lost member is tried a third as often. */
const decayMs = 600_000;
/** A node that is alone tries only every few periods. */
const leastPeriods = 3;
const longestMs = 300_000;
