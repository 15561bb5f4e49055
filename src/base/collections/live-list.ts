/**
 * An item of a `LiveList`. Only the list changes these fields, so an item can be in one list at a time. The item
 * initializes the two links to `undefined`, and `isLive` to false.
 */
export interface Live<T> {
  /** The next older item. The links run from the newest item to the oldest. */
  liveNext: T | undefined;
  /** The next newer item. */
  livePrevious: T | undefined;
  /** True while the item is in a list. */
  isLive: boolean;
}

/**
 * An intrusive doubly linked list that tracks thousands of short-lived objects, such as the calls in progress.
 *
 * A `Set` would be much slower, because of its cost in garbage collection. When V8 rehashes a `Set`, it leaves a
 * pointer from the old hash table to the new one. Until an old table is collected, it therefore keeps all later tables
 * alive, and with them objects that have long been deleted from the set.
 */
export class LiveList<T extends Live<T>> {
  #newest: T | undefined;
  #oldest: T | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get newest(): T | undefined {
    return this.#newest;
  }

  /** The oldest item. Follow `livePrevious` from it to reach the newer ones. */
  get oldest(): T | undefined {
    return this.#oldest;
  }

  /** Adds an item. Does nothing when the list has it already. */
  add(item: T): void {
    if (item.isLive) return;
    item.isLive = true;
    item.liveNext = this.#newest;
    if (this.#newest === undefined) this.#oldest = item;
    else this.#newest.livePrevious = item;
    this.#newest = item;
    this.#size += 1;
  }

  /** Removes an item. Does nothing when the list does not have it. */
  delete(item: T): void {
    if (!item.isLive) return;
    const { liveNext, livePrevious } = item;
    if (livePrevious === undefined) this.#newest = liveNext;
    else livePrevious.liveNext = liveNext;
    if (liveNext === undefined) this.#oldest = livePrevious;
    else liveNext.livePrevious = livePrevious;
    item.liveNext = undefined;
    item.livePrevious = undefined;
    item.isLive = false;
    this.#size -= 1;
  }

  clear(): void {
    while (this.#oldest !== undefined) this.delete(this.#oldest);
  }

  /** A copy of the list, oldest first. */
  all(): T[] {
    const items: T[] = [];
    for (let item = this.#oldest; item !== undefined; item = item.livePrevious) items.push(item);
    return items;
  }
}
