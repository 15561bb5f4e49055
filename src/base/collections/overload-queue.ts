interface Entry<Item> {
  readonly item: Item;
  readonly sinceMs: number;
  older: Entry<Item> | undefined;
  newer: Entry<Item> | undefined;
}

/** A queue that is older than this does not empty by itself. */
export const standingMs = 1000;

/**
 * An adaptive LIFO queue: first in, first out, until the oldest item has waited a second, and then the newest first. Under overload, a FIFO queue
 * serves only requests whose senders are about to give up, so all work is wasted. The owner deletes the items that time out.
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

  /** Says whether the item was in the queue. */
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

  /** Removes and returns the item whose turn it is. */
  take(nowMs: number): Item | undefined {
    const entry = nowMs - (this.#oldest?.sinceMs ?? nowMs) > standingMs ? this.#newest : this.#oldest;
    if (entry !== undefined) this.delete(entry.item);
    return entry?.item;
  }
}
