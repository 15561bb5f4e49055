import type { Clock } from '../../../../core/clock.js';

/** A map whose entries end after a time. When it is full, it forgets the older half. */
export class RecentMap<T> {
  readonly #clock: Clock;
  readonly #sizeMax: number;
  readonly #lifeMs: number;
  #newer = new Map<string, { readonly value: T; readonly until: number }>();
  #older = new Map<string, { readonly value: T; readonly until: number }>();

  constructor(clock: Clock, sizeMax: number, lifeMs: number) {
    this.#clock = clock;
    this.#sizeMax = sizeMax;
    this.#lifeMs = lifeMs;
  }

  get(key: string): T | undefined {
    const entry = this.#newer.get(key) ?? this.#older.get(key);
    return entry !== undefined && this.#clock.now() < entry.until ? entry.value : undefined;
  }

  set(key: string, value: T): void {
    if (2 * this.#newer.size >= this.#sizeMax) [this.#older, this.#newer] = [this.#newer, new Map()];
    this.#newer.set(key, { value, until: this.#clock.now() + this.#lifeMs });
  }

  delete(key: string): void {
    this.#newer.delete(key);
    this.#older.delete(key);
  }
}
