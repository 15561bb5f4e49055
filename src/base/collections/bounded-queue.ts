/** A first-in first-out queue with a fixed maximum. `push` on a full queue returns false and changes nothing. */
export class BoundedQueue<T> {
  readonly max: number;
  #items: (T | undefined)[];
  #head = 0;
  #size = 0;

  constructor(max: number) {
    this.max = max;
    this.#items = Array.from({ length: Math.min(16, max) });
  }

  get size(): number {
    return this.#size;
  }

  push(item: T): boolean {
    if (this.#size >= this.max) return false;
    if (this.#size === this.#items.length) this.#grow();
    this.#items[this.#slotOf(this.#size)] = item;
    this.#size += 1;
    return true;
  }

  /** Removes the oldest item and returns it. */
  shift(): T | undefined {
    if (this.#size === 0) return undefined;
    const item = this.#items[this.#head];
    this.#items[this.#head] = undefined;
    this.#head = this.#slotOf(1);
    this.#size -= 1;
    return item;
  }

  peek(): T | undefined {
    return this.#size === 0 ? undefined : this.#items[this.#head];
  }

  /** A copy of the items, the oldest first. */
  toArray(): (T | undefined)[] {
    return Array.from({ length: this.#size }, (_, index) => this.#items[this.#slotOf(index)]);
  }

  clear(): void {
    this.#items = Array.from({ length: Math.min(16, this.max) });
    this.#head = 0;
    this.#size = 0;
  }

  /** Maps a position in the queue to an index of the ring buffer. It avoids `%`, which costs a division. */
  #slotOf(index: number): number {
    const slot = this.#head + index;
    return slot < this.#items.length ? slot : slot - this.#items.length;
  }

  #grow(): void {
    const grown: (T | undefined)[] = Array.from({
      length: Math.min(this.max, this.#items.length * 2),
    });
    for (let index = 0; index < this.#size; index += 1) {
      grown[index] = this.#items[this.#slotOf(index)];
    }
    this.#items = grown;
    this.#head = 0;
  }
}
