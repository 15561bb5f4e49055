/**
 * A priority queue of items by time, earliest first, with ties in insertion order. It is a binary heap and sets no
 * timer. For many deadlines that are usually cancelled, use a `TimerWheel`.
 */
export class TimerQueue<Item> {
  #entries: Entry<Item>[] = [];
  #nextOrder = 0;

  get size(): number {
    return this.#entries.length;
  }

  /** The earliest time, or `Infinity` if the queue is empty. */
  get nextMs(): number {
    return this.#entries[0]?.atMs ?? Infinity;
  }

  /** The earliest item. */
  peek(): Item | undefined {
    return this.#entries[0]?.item;
  }

  add(atMs: number, item: Item): void {
    this.#siftUp(this.#entries.length, { atMs, order: this.#nextOrder, item });
    this.#nextOrder += 1;
  }

  /** Removes and returns the earliest item, unless its time is after `untilMs`. */
  take(untilMs = Infinity): Item | undefined {
    const entries = this.#entries;
    const first = entries[0];
    if (first === undefined || first.atMs > untilMs) return undefined;
    const last = entries.pop();
    if (last === undefined || last === first) return first.item;
    // Move the hole down to a leaf, and sift the last entry up from there, because it usually belongs near the bottom.
    let hole = 0;
    for (let left = entries[1]; left !== undefined; left = entries[2 * hole + 1]) {
      const right = entries[2 * hole + 2];
      const isRight = right !== undefined && isBefore(right, left);
      entries[hole] = isRight ? right : left;
      hole = 2 * hole + (isRight ? 2 : 1);
    }
    this.#siftUp(hole, last);
    return first.item;
  }

  /** Removes all items that fail the test. It scans the whole queue. */
  keep(test: (item: Item) => boolean): void {
    const retained = this.#entries.filter(({ item }) => test(item));
    this.#entries = [];
    for (const entry of retained) this.#siftUp(this.#entries.length, entry);
  }

  #siftUp(start: number, entry: Entry<Item>): void {
    const entries = this.#entries;
    let hole = start;
    while (hole > 0) {
      const parentIndex = (hole - 1) >> 1;
      const parent = entries[parentIndex];
      if (parent === undefined || isBefore(parent, entry)) break;
      entries[hole] = parent;
      hole = parentIndex;
    }
    entries[hole] = entry;
  }
}

interface Entry<Item> {
  readonly atMs: number;
  readonly order: number;
  readonly item: Item;
}

function isBefore(left: Entry<unknown>, right: Entry<unknown>): boolean {
  return left.atMs < right.atMs || (left.atMs === right.atMs && left.order < right.order);
}
