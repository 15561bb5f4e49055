import type { OwnedSlot } from './owned-slot.ts';

/** A key that had no timer and no active alarm at the time of a search. */
export interface IdleKey {
  readonly slot: OwnedSlot;
  readonly key: string;
  readonly usedMs: number;
}

/** Pause after a search that found few idle keys, because a search reads many records. */
const searchEveryMs = 5000;

/**
 * Chooses what to evict when a stateful rule has reached its limit on keys or memory. A *key* is the unit for which the
 * rule keeps state, such as one device. It is *idle* if it has no timer and no active alarm, so an eviction loses only
 * remembered values, such as `previous`. `KeyStore` evicts the least recently used idle key first.
 */
export class IdleKeys {
  readonly #search: () => IdleKey[];
  readonly #evict: (idle: IdleKey) => boolean;
  /** The candidates from the last search, with the least recently used key last. */
  #candidates: IdleKey[] = [];
  #searchedMs = -Infinity;

  /** `search` lists all idle keys. `evict` evicts a key, and returns false if the key was used since the search. */
  constructor(search: () => IdleKey[], evict: (idle: IdleKey) => boolean) {
    this.#search = search;
    this.#evict = evict;
  }

  /** Evicts one key. Returns false if none of the `keyCount` keys can be evicted. */
  evictOne(nowMs: number, keyCount: number): boolean {
    if (this.#evictNext()) return true;
    if (Math.abs(nowMs - this.#searchedMs) < searchEveryMs) return false;
    this.#candidates = this.#search().toSorted((left, right) => right.usedMs - left.usedMs);
    // If more than 1% of the keys were idle, the next search may follow without a pause.
    this.#searchedMs = this.#candidates.length > keyCount / 100 ? -Infinity : nowMs;
    return this.#evictNext();
  }

  #evictNext(): boolean {
    for (let next = this.#candidates.pop(); next !== undefined; next = this.#candidates.pop()) {
      if (this.#evict(next)) return true;
    }
    return false;
  }
}
