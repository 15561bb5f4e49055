/** An item of a `LiveList`. The three fields belong to the list and start as `undefined`, `undefined` and `false`. */
export interface Live<T> {
  liveNext: T | undefined;
  livePrevious: T | undefined;
  isLive: boolean;
}

/**
 * An intrusive doubly linked list for short-lived objects, thousands at a time. A `Set` is much slower here: when it
 * grows, its old hash table still points to the new one, so one old table that the garbage collector has not reached
 * yet keeps every later object alive.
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
