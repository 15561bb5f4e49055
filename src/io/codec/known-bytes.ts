import { dataDepthMax, isData } from '../../core/data.js';
import { toLiveBytes } from '../../core/heap-bytes.js';
import { finishNow, type Sliced } from '../../core/time/slices.js';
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
  readonly snapshot: ValueSnapshot;
}

interface Found {
  readonly value: object;
  readonly note: Note;
  readonly depth: number;
}

let [newer, older] = [new WeakMap<object, Note>(), new WeakMap<object, Note>()];
let newerBytes = 0;
/** Known values that may still exist. While there is none, encoders look for none. */
let liveCount = 0;
let searchesLeft = 0;
const collected = new FinalizationRegistry<undefined>(() => void (liveCount -= 1));

/** Says whether encoding a value takes long. It reads only the first parts. */
export function isHeavy(value: unknown): boolean {
  return toLiveBytes(value, heavyBytes, false) > heavyBytes;
}

/**
 * Keeps the bytes of a heavy value that was just decoded, so that `packKnown` need not encode it again. `bytes` MUST NOT change until the work has ended,
 * and later only if `isLent`. Bytes that need the definitions of a lane are not kept.
 */
export function* rememberBytes(value: unknown, bytes: Uint8Array, isLent: boolean): Sliced<void> {
  if (typeof value !== 'object' || value === null || !isSelfContained(bytes)) return;
  if (!isHeavy(value)) return;
  yield;
  const snapshot = yield* ValueSnapshot.take(value);
  if (newerBytes > generationBytes) [older, newer, newerBytes] = [newer, new WeakMap(), 0];
  newer.set(value, { bytes: isLent ? new Uint8Array(bytes) : bytes, snapshot });
  newerBytes += bytes.length + snapshot.bytes;
  liveCount += 1;
  searchesLeft = searchesMax;
  collected.register(value, undefined);
  yield;
}

/** The bytes of a value that no program has got since `rememberBytes`. */
export function findKnownBytes(value: unknown): Uint8Array | undefined {
  return liveCount === 0 || typeof value !== 'object' || value === null ? undefined : findNote(value)?.bytes;
}

/** Encodes a known value, or a small message that has one in it. Returns `undefined` for all others, also if a program has changed the value. */
export function packKnown(message: unknown): Uint8Array | undefined {
  if (searchesLeft === 0 || liveCount === 0 || typeof message !== 'object' || message === null) return undefined;
  searchesLeft -= 1;
  if (searchesLeft === 0) [older, newer, newerBytes] = [new WeakMap(), new WeakMap(), 0];
  try {
    const found = new Search().run(message);
    if (found === undefined) return undefined;
    const { value, note, depth } = found;
    if (depth + note.snapshot.depth > dataDepthMax || !note.snapshot.matches(value)) return undefined;
    searchesLeft = searchesMax;
    if (value === message) return note.bytes;
    return finishNow(packInSlices(message, { value, bytes: note.bytes }))?.bytes;
  } catch {
    // A getter has thrown. The usual encoder reports that.
    return undefined;
  }
}

function findNote(value: object): Note | undefined {
  return newer.get(value) ?? older.get(value);
}

/** Finds the known value in a message whose other parts are few, and only lists, plain objects and data without parts. */
class Search {
  #left = aroundPartsMax;
  #found: Found | undefined;

  run(message: object): Found | undefined {
    return this.#visit(message, 0) ? this.#found : undefined;
  }

  #visit(value: unknown, depth: number): boolean {
    this.#left -= 1;
    if (this.#left < 0 || depth >= dataDepthMax) return false;
    if (typeof value !== 'object' || value === null) return isData(value, depth);
    const note = this.#found === undefined ? findNote(value) : undefined;
    if (note === undefined) return this.#visitInside(value, depth);
    this.#found = { value, note, depth };
    return true;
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
