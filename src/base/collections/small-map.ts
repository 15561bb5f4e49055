/**
 * A map for tables of which each client or slot has its own, and which mostly have one entry or none. A `Map` takes 184 bytes also when it is empty, and
 * this one takes 48 until it gets a second entry. Keys are compared by `===`. A walk need not see the entries that are added meanwhile.
 */
export class SmallMap<Key extends object | string | number, Value extends object | number | true> {
  #key: Key | undefined;
  #value: Value | undefined;
  /** From the second entry on, it has all of them. */
  #map: Map<Key, Value> | undefined;

  get size(): number {
    return this.#map?.size ?? (this.#key === undefined ? 0 : 1);
  }

  get(key: Key): Value | undefined {
    if (this.#map !== undefined) return this.#map.get(key);
    return key === this.#key ? this.#value : undefined;
  }

  has(key: Key): boolean {
    return this.get(key) !== undefined;
  }

  set(key: Key, value: Value): this {
    if (this.#key !== undefined && this.#value !== undefined && key !== this.#key) {
      this.#map = new Map<Key, Value>().set(this.#key, this.#value);
      this.#key = this.#value = undefined;
    }
    if (this.#map === undefined) {
      this.#key = key;
      this.#value = value;
    } else this.#map.set(key, value);
    return this;
  }

  delete(key: Key): boolean {
    if (this.#map !== undefined) return this.#map.delete(key);
    if (key !== this.#key) return false;
    this.clear();
    return true;
  }

  clear(): void {
    this.#map?.clear();
    this.#key = this.#value = undefined;
  }

  keys(): Iterable<Key> {
    return this.#map?.keys() ?? (this.#key === undefined ? [] : [this.#key]);
  }

  values(): Iterable<Value> {
    return this.#map?.values() ?? (this.#value === undefined ? [] : [this.#value]);
  }
}
