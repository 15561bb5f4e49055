interface Entry<Item> {
  readonly item: Item;
  readonly sinceMs: number;
  older: Entry<Item> | undefined;
  newer: Entry<Item> | undefined;
}

/** A queue whose oldest item has waited longer than this is a standing queue, which will not drain by itself. */
export const standingMs = 1000;

/**
 * An adaptive LIFO queue: it is FIFO until the oldest item has waited a second, and then serves the newest item first.
 * Under overload, a FIFO queue serves only requests that are about to time out, so all work is wasted. The owner
 * deletes the items that time out.
 */
export class OverloadQueue<Item> {
  readonly #entries = new Map<Item, Entry<Item>>();
  #oldest: Entry<Item> | undefined;
  #newest: Entry<Item> | undefined;

  get size(): number {
    return this.#entries.size;
  }

  get oldest(): { readonly item: Item; readonly sinceMs: number } | undefined {
    return this.#oldest;
  }

  /** The item MUST NOT be in the queue. */
  add(item: Item, nowMs: number): void {
    const entry = { item, sinceMs: nowMs, older: this.#newest, newer: undefined };
    if (this.#newest === undefined) this.#oldest = entry;
    else this.#newest.newer = entry;
    this.#newest = entry;
    this.#entries.set(item, entry);
  }

  /** Removes an item, and returns whether it was in the queue. */
  delete(item: Item): boolean {
    const entry = this.#entries.get(item);
    if (entry === undefined) return false;
    const { older, newer } = entry;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    return this.#entries.delete(item);
  }

  /** Removes and returns the next item: the oldest, or the newest under overload. */
  take(nowMs: number): Item | undefined {
    const entry = nowMs - (this.#oldest?.sinceMs ?? nowMs) > standingMs ? this.#newest : this.#oldest;
    if (entry !== undefined) this.delete(entry.item);
    return entry?.item;
  }
}
