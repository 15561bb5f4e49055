/**
 * A process-wide cache of the MessagePack bytes of *heavy* (very large) values, so that a value that was just decoded
 * can be forwarded or stored without being encoded again, which would block the event loop. A *known* value is one that
 * is in the cache.
 *
 * Objects are the keys of two weak maps, `newer` and `older`. When the newer one is full, it replaces the older one. A
 * program may mutate an object, so each entry has a snapshot of the object, which `packKnown` compares before it reuses
 * the bytes. Only one string is cached, the most recent.
 */
import { dataDepthMax, isData } from '../../base/data.ts';
import { estimateMutableBytes } from '../../base/heap-bytes.ts';
import { finishNow, type Sliced } from '../../base/time/slices.ts';
import { isSelfContained } from './msgpack-forms.ts';
import { packInSlices } from './sliced-writer.ts';
import { ValueSnapshot } from './value-snapshot.ts';
import { wasWide } from './wide-objects.ts';

/** Heap size above which a value is heavy. A smaller value is encoded within a few milliseconds. */
const heavyBytes = 2_097_152;
/** Approximate size of the entries of one generation, most of it outside the heap. */
const generationBytes = 33_554_432;
/** Maximum number of other values in a message that contains a known value. */
const messagePartsMax = 256;
/**
 * Number of consecutive searches without a hit after which the cache is cleared. While any known value is alive, every
 * encoded message is searched for it, which takes longer than encoding a small value. Without this limit, one known
 * value that a program holds forever would slow down all later encoding.
 */
const missesMax = 2_000_000;

interface CacheEntry {
  readonly bytes: Uint8Array;
  /** Detects changes to the value. Strings have no snapshot, because they are immutable. */
  readonly snapshot?: ValueSnapshot;
}

interface SearchResult {
  readonly value: unknown;
  readonly entry: CacheEntry;
  readonly depth: number;
}

let [newer, older] = [new WeakMap<object, CacheEntry>(), new WeakMap<object, CacheEntry>()];
let newerBytes = 0;
/**
 * The most recent heavy string. A string cannot be held weakly, so its bytes are held weakly instead, and are the key
 * of a weak map that holds the string. The string is therefore released when its bytes are collected.
 */
let newestString: { readonly bytes: WeakRef<Uint8Array>; readonly byBytes: WeakMap<Uint8Array, string> } | undefined;
/** Number of known values that have not been garbage collected. While it is 0, encoders skip the search. */
let liveCount = 0;
/** Searches without a hit that remain until the cache is cleared. At 0, `packKnown` does not search. */
let missesLeft = 0;
const collectionCounter = new FinalizationRegistry<undefined>(() => void (liveCount -= 1));

/** Whether encoding a value would take long. It stops traversing at the threshold. */
export function isHeavy(value: unknown): boolean {
  return estimateMutableBytes(value, heavyBytes, false) > heavyBytes;
}

/** `isHeavy` for a string. False for all other values. */
export function isHeavyString(value: unknown): value is string {
  return typeof value === 'string' && value.length > heavyBytes / 2;
}

/**
 * Caches the bytes of a heavy value that was just decoded or encoded, so that `packKnown` need not encode it again. It
 * skips bytes that cannot be decoded on their own, because they refer to field names sent earlier on one connection.
 *
 * `bytes` MUST NOT change until this generator has finished. If they may change afterwards, the caller sets
 * `isBufferReused`, and they are copied.
 *
 * If user code has access to the value, it may have changed the value since it was encoded. The caller MUST then pass
 * `earlierSnapshot`, taken before the encoding, so that the change is detected.
 */
export function* rememberBytes(
  value: unknown,
  bytes: Uint8Array,
  isBufferReused: boolean,
  earlierSnapshot?: ValueSnapshot,
): Sliced<void> {
  if (!isSelfContained(bytes)) return;
  // A string returns on the next line without yielding. Its bytes are held only weakly, so they are certain to survive
  // only the current turn of the event loop, in which the caller must use them.
  if (isHeavyString(value)) rememberString(value, isBufferReused ? new Uint8Array(bytes) : bytes);
  if (typeof value !== 'object' || value === null || !isHeavy(value)) return;
  yield;
  const snapshot = earlierSnapshot ?? (yield* ValueSnapshot.take(value));
  if (newerBytes > generationBytes) [older, newer, newerBytes] = [newer, new WeakMap(), 0];
  newer.set(value, { bytes: isBufferReused ? new Uint8Array(bytes) : bytes, snapshot });
  newerBytes += bytes.length + snapshot.bytes;
  searchWhileAlive(value);
  yield;
}

function rememberString(text: string, bytes: Uint8Array): void {
  newestString = { bytes: new WeakRef(bytes), byBytes: new WeakMap([[bytes, text]]) };
  searchWhileAlive(bytes);
}

/** Enables the search of `packKnown` until `key` is garbage collected. */
function searchWhileAlive(key: object): void {
  liveCount += 1;
  missesLeft = missesMax;
  collectionCounter.register(key, undefined);
}

/**
 * Returns the cached bytes of a value without checking for changes. User code must not have had the value since
 * `rememberBytes`.
 */
export function findKnownBytes(value: unknown): Uint8Array | undefined {
  return liveCount === 0 ? undefined : findEntry(value)?.bytes;
}

/**
 * Encodes a known value, or a small message that contains one, from the cached bytes. Returns `undefined` for anything
 * else, or if the value has changed.
 */
export function packKnown(message: unknown): Uint8Array | undefined {
  return missesLeft === 0 || liveCount === 0 ? undefined : searchAndPack(message);
}

/**
 * The slow path of `packKnown`. It is separate so that V8 can inline the check before it, which rejects nearly all
 * values.
 */
function searchAndPack(message: unknown): Uint8Array | undefined {
  if (typeof message !== 'object' && !isHeavyString(message)) return undefined;
  missesLeft -= 1;
  if (missesLeft === 0) [older, newer, newerBytes, newestString] = [new WeakMap(), new WeakMap(), 0, undefined];
  try {
    const found = new Search().run(message);
    if (found === undefined) return undefined;
    const { value, entry, depth } = found;
    const { snapshot } = entry;
    if (snapshot !== undefined && (depth + snapshot.depth > dataDepthMax || !snapshot.matches(value))) return undefined;
    missesLeft = missesMax;
    if (value === message) return entry.bytes;
    return finishNow(packInSlices(message, { value, bytes: entry.bytes }))?.bytes;
  } catch {
    // A getter threw. The regular encoder reports that.
    return undefined;
  }
}

function findEntry(value: unknown): CacheEntry | undefined {
  if (typeof value === 'object' && value !== null) return newer.get(value) ?? older.get(value);
  const bytes = isHeavyString(value) ? newestString?.bytes.deref() : undefined;
  return bytes !== undefined && newestString?.byBytes.get(bytes) === value ? { bytes } : undefined;
}

/**
 * Finds the known value in a message. The rest of the message must be small, and consist only of arrays, plain objects
 * and leaf values.
 */
class Search {
  #partsLeft = messagePartsMax;
  #found: SearchResult | undefined;

  run(message: unknown): SearchResult | undefined {
    return this.#visit(message, 0) ? this.#found : undefined;
  }

  /** Returns false if the message is too large or has a part that rules out the cached bytes. */
  #visit(value: unknown, depth: number): boolean {
    this.#partsLeft -= 1;
    if (this.#partsLeft < 0 || depth >= dataDepthMax) return false;
    const entry = this.#found === undefined ? findEntry(value) : undefined;
    if (entry !== undefined) {
      this.#found = { value, entry, depth };
      return true;
    }
    return typeof value === 'object' && value !== null ? this.#visitInside(value, depth) : isData(value, depth);
  }

  #visitInside(value: object, depth: number): boolean {
    if (Array.isArray(value)) {
      for (let at = 0; at < value.length; at += 1) if (!this.#visit(value[at], depth + 1)) return false;
    } else if (Object.getPrototypeOf(value) === Object.prototype) {
      // An object that is known to have thousands of fields would be slow even to enumerate.
      if (wasWide(value)) return false;
      for (const key in value) {
        const field = Object.getOwnPropertyDescriptor(value, key);
        // Do not call a getter. It may return a different value each time, and the encoder must get its first result.
        if (field === undefined || field.get !== undefined) return false;
        if (key === '__proto__' || key.length > 1024 || !this.#visit(field.value, depth + 1)) return false;
      }
    } else return !(value instanceof Map || value instanceof Set) && isData(value, depth);
    return true;
  }
}
