import { emptySlots } from '../../../base/collections/empty-slots.ts';

/**
 * Maps RSocket stream ids to the streams that one side of a connection has opened. The ids of one side grow by two, so
 * half of an id is almost an array index, and an array lookup takes 2 to 4 ns where a `Map` takes 15 to 30. If that
 * array element (slot) is taken, by a long-lived stream or because a peer chooses colliding ids, the stream goes into
 * an overflow `Map`.
 */
export class StreamTable<T extends { readonly id: number }> {
  #slots: (T | undefined)[] = emptySlots(slotsMin);
  #mask = slotsMin - 1;
  readonly #overflow = new Map<number, T>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  find(id: number): T | undefined {
    const found = this.#slots[(id >>> 1) & this.#mask];
    if (found !== undefined && found.id === id) return found;
    return this.#overflow.size === 0 ? undefined : this.#overflow.get(id);
  }

  /** Adds an item. Its id MUST NOT be in the table. */
  add(item: T): void {
    if (this.#size * 2 >= this.#slots.length && this.#slots.length < slotsMax) this.#grow();
    this.#insert(item);
    this.#size += 1;
  }

  remove(id: number): void {
    const slot = (id >>> 1) & this.#mask;
    const found = this.#slots[slot];
    if (found !== undefined && found.id === id) {
      this.#slots[slot] = undefined;
      this.#size -= 1;
    } else if (this.#overflow.delete(id)) {
      this.#size -= 1;
    }
  }

  /** Returns a copy of all items, for the end of a connection. */
  all(): T[] {
    const items = [...this.#overflow.values()];
    for (const item of this.#slots) if (item !== undefined) items.push(item);
    return items.toSorted((left, right) => left.id - right.id);
  }

  #insert(item: T): void {
    const slot = (item.id >>> 1) & this.#mask;
    if (this.#slots[slot] === undefined) this.#slots[slot] = item;
    else this.#overflow.set(item.id, item);
  }

  #grow(): void {
    const items = this.all();
    const length = this.#slots.length * 2;
    this.#slots = emptySlots(length);
    this.#mask = length - 1;
    this.#overflow.clear();
    for (const item of items) this.#insert(item);
  }
}

const slotsMin = 64;
const slotsMax = 65_536;
