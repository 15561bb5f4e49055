import { dataDepthMax, isData } from '../../base/data.js';
import { toLiveBytes } from '../../base/heap-bytes.js';
import { finishNow, type Sliced } from '../../base/time/slices.js';
import { isSelfContained } from './msgpack-forms.js';
import { packInSlices } from './sliced-writer.js';
import { ValueSnapshot } from './value-snapshot.js';
import { wasWide } from './wide-objects.js';

/** A value that takes less of the heap is encoded within a few milliseconds. */
const heavyBytes = 2_097_152;
/** The notes of one generation take about this much, most of it outside the heap. Two generations are kept. */
const generationBytes = 33_554_432;
/** The most parts of a message around a known value. */
const aroundPartsMax = 256;
/** A search takes longer than encoding a small value, and a program may keep a known value for ever. So the notes end after this many searches without a use. */
const searchesMax = 2_000_000;

interface Note {
  readonly bytes: Uint8Array;
  /** A text has none, because it cannot change. */
  readonly snapshot?: ValueSnapshot;
}

interface Found {
  readonly value: unknown;
  readonly note: Note;
  readonly depth: number;
}

let [newer, older] = [new WeakMap<object, Note>(), new WeakMap<object, Note>()];
let newerBytes = 0;
/** A text cannot be a weak key. So only the newest one is known, and only while its bytes exist. */
let newestText: { readonly bytes: WeakRef<Uint8Array>; readonly byBytes: WeakMap<Uint8Array, string> } | undefined;
/** Known values that may still exist. While there is none, encoders look for none. */
let liveCount = 0;
let searchesLeft = 0;
const collected = new FinalizationRegistry<undefined>(() => void (liveCount -= 1));

/** Says whether encoding a value takes long. It reads only the first parts. */
export function isHeavy(value: unknown): boolean {
  return toLiveBytes(value, heavyBytes, false) > heavyBytes;
}

/** `isHeavy` for a text, and false for all other values. */
export function isHeavyText(value: unknown): value is string {
  return typeof value === 'string' && value.length > heavyBytes / 2;
}

/**
 * Keeps the bytes of a heavy value that was just decoded, so that `packKnown` need not encode it again. `bytes` MUST NOT change until the work has ended,
 * and later only if `isLent`. Bytes that need the definitions of a lane are not kept.
 * If a program may have the value, `before` MUST be its snapshot from before the encoding.
 */
export function* rememberBytes(
  value: unknown,
  bytes: Uint8Array,
  isLent: boolean,
  before?: ValueSnapshot,
): Sliced<void> {
  if (!isSelfContained(bytes)) return;
  // No pause follows, because only this turn is sure to keep the bytes of a text.
  if (isHeavyText(value)) rememberText(value, isLent ? new Uint8Array(bytes) : bytes);
  if (typeof value !== 'object' || value === null || !isHeavy(value)) return;
  yield;
  const snapshot = before ?? (yield* ValueSnapshot.take(value));
  if (newerBytes > generationBytes) [older, newer, newerBytes] = [newer, new WeakMap(), 0];
  newer.set(value, { bytes: isLent ? new Uint8Array(bytes) : bytes, snapshot });
  newerBytes += bytes.length + snapshot.bytes;
  searchWhileAlive(value);
  yield;
}

function rememberText(text: string, bytes: Uint8Array): void {
  newestText = { bytes: new WeakRef(bytes), byBytes: new WeakMap([[bytes, text]]) };
  searchWhileAlive(bytes);
}

function searchWhileAlive(key: object): void {
  liveCount += 1;
  searchesLeft = searchesMax;
  collected.register(key, undefined);
}

/** The bytes of a value that no program has got since `rememberBytes`. */
export function findKnownBytes(value: unknown): Uint8Array | undefined {
  return liveCount === 0 ? undefined : findNote(value)?.bytes;
}

/** Encodes a known value, or a small message that has one in it. Returns `undefined` for all others, also if a program has changed the value. */
export function packKnown(message: unknown): Uint8Array | undefined {
  return searchesLeft === 0 || liveCount === 0 ? undefined : searchAndPack(message);
}

/** A function of its own, so that V8 can inline the check before it, where nearly all values end. */
function searchAndPack(message: unknown): Uint8Array | undefined {
  if (typeof message !== 'object' && !isHeavyText(message)) return undefined;
  searchesLeft -= 1;
  if (searchesLeft === 0) [older, newer, newerBytes, newestText] = [new WeakMap(), new WeakMap(), 0, undefined];
  try {
    const found = new Search().run(message);
    if (found === undefined) return undefined;
    const { value, note, depth } = found;
    const { snapshot } = note;
    if (snapshot !== undefined && (depth + snapshot.depth > dataDepthMax || !snapshot.matches(value))) return undefined;
    searchesLeft = searchesMax;
    if (value === message) return note.bytes;
    return finishNow(packInSlices(message, { value, bytes: note.bytes }))?.bytes;
  } catch {
    // A getter has thrown. The usual encoder reports that.
    return undefined;
  }
}

function findNote(value: unknown): Note | undefined {
  if (typeof value === 'object' && value !== null) return newer.get(value) ?? older.get(value);
  const bytes = isHeavyText(value) ? newestText?.bytes.deref() : undefined;
  return bytes !== undefined && newestText?.byBytes.get(bytes) === value ? { bytes } : undefined;
}

/** Finds the known value in a message whose other parts are few, and only lists, plain objects and data without parts. */
class Search {
  #left = aroundPartsMax;
  #found: Found | undefined;

  run(message: unknown): Found | undefined {
    return this.#visit(message, 0) ? this.#found : undefined;
  }

  #visit(value: unknown, depth: number): boolean {
    this.#left -= 1;
    if (this.#left < 0 || depth >= dataDepthMax) return false;
    const note = this.#found === undefined ? findNote(value) : undefined;
    if (note !== undefined) {
      this.#found = { value, note, depth };
      return true;
    }
    return typeof value === 'object' && value !== null ? this.#visitInside(value, depth) : isData(value, depth);
  }

  #visitInside(value: object, depth: number): boolean {
    if (Array.isArray(value)) {
      for (let at = 0; at < value.length; at += 1) if (!this.#visit(value[at], depth + 1)) return false;
    } else if (Object.getPrototypeOf(value) === Object.prototype) {
      if (wasWide(value)) return false;
      for (const key in value) {
        const field = Object.getOwnPropertyDescriptor(value, key);
        // The encoder that follows calls a getter, and this search must not use up its first result.
        if (field === undefined || field.get !== undefined) return false;
        if (key === '__proto__' || key.length > 1024 || !this.#visit(field.value, depth + 1)) return false;
      }
    } else return !(value instanceof Map || value instanceof Set) && isData(value, depth);
    return true;
  }
}
