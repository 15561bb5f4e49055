import type { OwnedSlot } from './owned-slot.js';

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
  readonly #forget: (idle: IdleKey) => boolean;
  /** The candidates from the last search, with the least recently used key last. */
  #found: IdleKey[] = [];
  #searchedMs = -Infinity;

  /** `search` lists all idle keys. `forget` evicts a key, and returns false if the key was used since the search. */
  constructor(search: () => IdleKey[], forget: (idle: IdleKey) => boolean) {
    this.#search = search;
    this.#forget = forget;
  }

  /** Evicts one key. Returns false if none of the `keyCount` keys can be evicted. */
  forgetOne(nowMs: number, keyCount: number): boolean {
    if (this.#forgetNext()) return true;
    if (Math.abs(nowMs - this.#searchedMs) < searchEveryMs) return false;
    this.#found = this.#search().toSorted((left, right) => right.usedMs - left.usedMs);
    // If more than 1% of the keys were idle, the next search may follow without a pause.
    this.#searchedMs = this.#found.length > keyCount / 100 ? -Infinity : nowMs;
    return this.#forgetNext();
  }

  #forgetNext(): boolean {
    for (let next = this.#found.pop(); next !== undefined; next = this.#found.pop()) {
      if (this.#forget(next)) return true;
    }
    return false;
  }
}
