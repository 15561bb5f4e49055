/**
 * A sharded map that avoids long rehashing pauses. A `Map` copies all its entries when it grows, which takes many
 * milliseconds at 100,000 entries. The first few thousand entries share one map and need no hash. Only they keep their
 * insertion order.
 */
export class SplitMap<Key, Value extends object | true> {
  readonly #hashOf: (key: Key) => number;
  readonly #unsharded = new Map<Key, Value>();
  /** The shards, selected by the hash of the key. Empty until `#unsharded` is full. */
  readonly #shards: Map<Key, Value>[] = [];
  #size = 0;

  /** The hash of a key MUST NOT change. */
  constructor(hashOf: (key: Key) => number) {
    this.#hashOf = hashOf;
  }

  get size(): number {
    return this.#size;
  }

  get(key: Key): Value | undefined {
    return this.#unsharded.get(key) ?? this.#findShard(key)?.get(key);
  }

  has(key: Key): boolean {
    return this.get(key) !== undefined;
  }

  set(key: Key, value: Value): void {
    if (this.#unsharded.size >= unshardedSizeMax) while (this.#shards.length < shardCount) this.#shards.push(new Map());
    const map = this.#mapOf(key);
    const before = map.size;
    this.#size += map.set(key, value).size - before;
  }

  delete(key: Key): boolean {
    const wasThere = this.#mapOf(key).delete(key);
    if (wasThere) this.#size -= 1;
    return wasThere;
  }

  *keys(): Generator<Key, void> {
    for (const map of [this.#unsharded, ...this.#shards]) yield* map.keys();
  }

  *values(): Generator<Value, void> {
    for (const map of [this.#unsharded, ...this.#shards]) yield* map.values();
  }

  #mapOf(key: Key): Map<Key, Value> {
    return this.#unsharded.has(key) ? this.#unsharded : (this.#findShard(key) ?? this.#unsharded);
  }

  #findShard(key: Key): Map<Key, Value> | undefined {
    return this.#shards.length === 0 ? undefined : this.#shards[(this.#hashOf(key) >>> 0) % shardCount];
  }
}

const unshardedSizeMax = 4096;
const shardCount = 64;
