import type { Clock } from '../../../../base/clock.ts';
import { BoundedMap } from '../../../../base/collections/bounded-map.ts';

/** A map whose entries expire after a fixed time. When it is full, it evicts the oldest entry. */
export class RecentMap<T> {
  readonly #clock: Clock;
  readonly #ttlMs: number;
  readonly #entries: BoundedMap<string, { readonly value: T; readonly until: number }>;

  constructor(clock: Clock, sizeMax: number, ttlMs: number) {
    this.#clock = clock;
    this.#entries = new BoundedMap(sizeMax);
    this.#ttlMs = ttlMs;
  }

  get(key: string): T | undefined {
    const entry = this.#entries.get(key);
    return entry !== undefined && this.#clock.now() < entry.until ? entry.value : undefined;
  }

  set(key: string, value: T): void {
    this.#entries.set(key, { value, until: this.#clock.now() + this.#ttlMs });
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }
}
