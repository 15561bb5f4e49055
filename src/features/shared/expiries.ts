/** Keys by the second in which they expire. The time 0 means never. */
export class Expiries {
  readonly #seconds = new Map<number, Set<string>>();
  /** No key expires before this second. */
  #first = Infinity;

  get isEmpty(): boolean {
    return this.#seconds.size === 0;
  }

  add(key: string, atMs: number): void {
    if (atMs === 0) return;
    const second = Math.ceil(atMs / 1000);
    this.#seconds.set(second, (this.#seconds.get(second) ?? new Set<string>()).add(key));
    this.#first = Math.min(this.#first, second);
  }

  delete(key: string, atMs: number): void {
    const second = Math.ceil(atMs / 1000);
    const keys = this.#seconds.get(second);
    if (keys?.delete(key) === true && keys.size === 0) this.#seconds.delete(second);
  }

  /** The keys whose second is over. The caller deletes each key that it takes. */
  *due(nowMs: number): Iterable<string> {
    // The limit keeps a call short after a jump of the clock.
    for (let steps = 0; this.#first * 1000 <= nowMs && steps < 100_000; steps += 1) {
      yield* this.#seconds.get(this.#first) ?? [];
      this.#first = this.isEmpty ? Infinity : this.#first + 1;
    }
  }
}
