/**
 * A map for small tables of which a node has very many, such as one per client, and which usually have at most one
 * entry. Even an empty `Map` takes 184 bytes, while this takes 48 until it gets a second entry. Keys are compared with
 * `===`. An iteration may miss entries that are added during it.
 */
export class SmallMap<Key extends object | string | number, Value extends object | number | true> {
  #key: Key | undefined;
  #value: Value | undefined;
  /** Created for the second entry. From then on it holds all entries, and `#key` and `#value` are unused. */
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
