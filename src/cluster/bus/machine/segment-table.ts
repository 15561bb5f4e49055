import { emptySlots } from '../../../base/collections/empty-slots.ts';
import { hashPart } from '../../../base/hash.ts';

/**
 * A hash table from topic segments to values, for trie nodes with very many children. A `Map` needs three memory
 * accesses per lookup: bucket, entry and key string. Here the hash and the key are stored together, so two are enough.
 *
 * It uses open addressing with at most `probesMax` probes, so that colliding names cannot make lookups slow. Segments
 * that find no free slot, are too long or are not Latin-1 go into an overflow `Map`.
 *
 *     slot of 64 bytes: hash i32, length u8, key
 */
export class SegmentTable<V> {
  readonly #overflow = new Map<string, V>();
  /** `#words` and `#bytes` are two views of the same slots: the first for hashes, the second for lengths and keys. */
  #words: Int32Array;
  #bytes: Uint8Array;
  #values: (V | undefined)[];
  /** Number of slots that hold an entry or a tombstone. */
  #usedSlots = 0;
  #size = 0;

  constructor(capacity: number = capacityMin) {
    this.#words = new Int32Array(capacity * slotWords);
    this.#bytes = new Uint8Array(this.#words.buffer);
    this.#values = emptySlots(capacity);
  }

  get size(): number {
    return this.#size + this.#overflow.size;
  }

  /** Looks up the substring of `text` from `start` to `end`. */
  get(text: string, start = 0, end: number = text.length): V | undefined {
    const slot = this.#find(text, start, end);
    if (slot >= 0) return this.#values[slot];
    return this.#overflow.size === 0 ? undefined : this.#overflow.get(text.slice(start, end));
  }

  set(segment: string, value: V): void {
    const slot = this.#find(segment, 0, segment.length);
    if (slot >= 0) {
      this.#values[slot] = value;
      return;
    }
    if (this.#overflow.has(segment) || !this.#insert(segment, value)) this.#overflow.set(segment, value);
    // Grow above a load factor of 0.75.
    if (this.#usedSlots * 4 > this.#values.length * 3) this.#grow();
  }

  delete(segment: string): void {
    const slot = this.#find(segment, 0, segment.length);
    if (slot < 0) {
      this.#overflow.delete(segment);
      return;
    }
    this.#words[slot * slotWords] = tombstoneHash;
    this.#values[slot] = undefined;
    this.#size -= 1;
  }

  *[Symbol.iterator](): Generator<readonly [string, V]> {
    for (const [slot, value] of this.#values.entries()) {
      if (value !== undefined) yield [this.#keyAt(slot), value];
    }
    yield* this.#overflow;
  }

  /** Returns the slot of a segment, or -1 if it has none. It may then still be in the overflow map. */
  #find(text: string, start: number, end: number): number {
    const length = end - start;
    if (length > keyLengthMax) return -1;
    const hash = hashOf(text, start, end);
    const words = this.#words;
    const capacity = this.#values.length;
    let slot = firstSlotOf(hash, capacity);
    for (let probe = 0; probe < probesMax; probe += 1) {
      const storedHash = words[slot * slotWords];
      if (storedHash === emptyHash) return -1;
      if (storedHash === hash && this.#keyEquals(slot, text, start, length)) return slot;
      slot = slot + 1 === capacity ? 0 : slot + 1;
    }
    return -1;
  }

  #keyEquals(slot: number, text: string, start: number, length: number): boolean {
    const bytes = this.#bytes;
    const at = slot * slotBytes + headBytes;
    if (bytes[at - 1] !== length) return false;
    for (let index = 0; index < length; index += 1) {
      if (bytes[at + index] !== text.charCodeAt(start + index)) return false;
    }
    return true;
  }

  /** Stores a new segment in a slot. Returns false if it must go into the overflow map. */
  #insert(segment: string, value: V): boolean {
    const { length } = segment;
    if (length > keyLengthMax) return false;
    for (let index = 0; index < length; index += 1) if (segment.charCodeAt(index) > 0xff) return false;
    const hash = hashOf(segment, 0, length);
    const capacity = this.#values.length;
    let slot = firstSlotOf(hash, capacity);
    for (let probe = 0; probe < probesMax; probe += 1) {
      const storedHash = this.#words[slot * slotWords];
      if (storedHash === emptyHash || storedHash === tombstoneHash) {
        if (storedHash === emptyHash) this.#usedSlots += 1;
        this.#writeSlot(slot, hash, segment);
        this.#values[slot] = value;
        this.#size += 1;
        return true;
      }
      slot = slot + 1 === capacity ? 0 : slot + 1;
    }
    return false;
  }

  #writeSlot(slot: number, hash: number, segment: string): void {
    this.#words[slot * slotWords] = hash;
    const at = slot * slotBytes + headBytes;
    this.#bytes[at - 1] = segment.length;
    for (let index = 0; index < segment.length; index += 1) this.#bytes[at + index] = segment.charCodeAt(index);
  }

  /** Rehashes into a table sized for twice the live entries, dropping the tombstones. */
  #grow(): void {
    const grown = new SegmentTable<V>(Math.max(capacityMin, this.#size * 2));
    for (const [segment, value] of this) if (!grown.#insert(segment, value)) grown.#overflow.set(segment, value);
    this.#words = grown.#words;
    this.#bytes = grown.#bytes;
    this.#values = grown.#values;
    this.#usedSlots = grown.#usedSlots;
    this.#size = grown.#size;
    this.#overflow.clear();
    for (const [segment, value] of grown.#overflow) this.#overflow.set(segment, value);
  }

  #keyAt(slot: number): string {
    const at = slot * slotBytes + headBytes;
    return String.fromCharCode(...this.#bytes.subarray(at, at + (this.#bytes[at - 1] ?? 0)));
  }
}

const capacityMin = 1024;
const slotBytes = 64;
const slotWords = slotBytes / 4;
const headBytes = 5;
const keyLengthMax = slotBytes - headBytes;
/** Maximum probes per segment. Enough for all but a few in a million segments at a load factor of 0.75. */
const probesMax = 64;

/**
 * The first slot for a hash. It uses the high bits, so that the capacity need not be a power of two, which saves
 * memory.
 */
function firstSlotOf(hash: number, capacity: number): number {
  return Math.floor(((hash >>> 0) / 0x1_0000_0000) * capacity);
}

/** Reserved hash values for an empty slot and for a deleted entry. `hashOf` never returns them. */
const emptyHash = 0;
const tombstoneHash = 1;

function hashOf(text: string, start: number, end: number): number {
  const hash = hashPart(text, start, end) | 0;
  return hash === emptyHash || hash === tombstoneHash ? 2 : hash;
}
