/**
 * Decodes long values from other nodes without blocking the event loop. The work is a generator that yields after every
 * few milliseconds (a slice).
 *
 * An encoded value begins with a *form byte*, which says how its objects are written: as MessagePack maps (`plainByte`)
 * or as *records*. A record is msgpackr's numbered list of keys. It is defined either inside the value (`inlineByte`)
 * or earlier on the *lane* (`sharedByte`), which is the stream of events from one node.
 */
import { createNumberList, numberListMin } from '../../base/collections/number-list.ts';
import { dataDepthMax } from '../../base/data.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Sliced } from '../../base/time/slices.ts';
import { type OnUnknownClass, unwrapSet } from './class-envelope.ts';
import { fieldsMax, malformed } from './data-codec.ts';
import { type ByteRange, inlineByte, plainByte, sharedByte } from './msgpack-forms.ts';
import { fastFieldsMax, heapCosts, sharedRecordsMax } from './msgpack-scan.ts';
import { findNumberBytes } from './number-tokens.ts';
import { isWideCount, markWide } from './wide-objects.ts';

export interface SlicedReaderDeps {
  /** The keys of the records that the lane has defined. */
  readonly shared: readonly (readonly string[])[];
  readonly heapBytesMax: number;
  /** Validates and decodes one leaf value. */
  readonly readLeaf: (range: ByteRange) => unknown;
  readonly onUnknownClass?: OnUnknownClass | undefined;
}

/** Steps per slice, where one step is about the time to read one number. A slice takes two to five milliseconds. */
const stepsPerSlice = 32_768;
/** The cost in steps of a container, a field and a leaf that msgpackr decodes, and the string bytes per step. */
const [nestedSteps, fieldSteps, leafSteps, bytesPerStep] = [4, 6, 24, 8];
const stringChunkBytes = stepsPerSlice * bytesPerStep;
const { itemCost, textCost, fieldCost, objectCost, builtInCost } = heapCosts;
const { utf8Slice } = Buffer.prototype;

/** Sentinel that `#readLeaf` returns if the next value is a container or a long string. */
const notALeaf = Symbol('nested');

/** The extension types of a record definition and of a set. */
const nestedTypes: ReadonlySet<number> = new Set([0x72, 0x73]);

const decodedSizes = new WeakMap<object, number>();
/** The size of a container is recorded for `findDecodedSize` only from this size on. */
const recordedBytesMin = 65_536;

/**
 * Returns the approximate encoded size of a large array or object that a `SlicedReader` has decoded, so that callers
 * need not encode it again to measure it. It is the size in plain MessagePack, where each object carries its keys.
 */
export function findDecodedSize(value: unknown): number | undefined {
  return typeof value === 'object' && value !== null ? decodedSizes.get(value) : undefined;
}

/**
 * Records the size of a value that no `SlicedReader` has decoded as a whole, for `findDecodedSize`. An existing entry
 * is kept.
 */
export function setDecodedSize(value: unknown, bytes: number): void {
  if (typeof value === 'object' && value !== null && !decodedSizes.has(value)) decodedSizes.set(value, bytes);
}

/** The error for a value whose objects would take too much of the heap. */
export function tooManyParts(heapBytesMax: number): ClusterError {
  const text = `the parts of a value would take more than ${heapBytesMax} bytes of memory; send it in parts`;
  return new ClusterError('invalid-value', text);
}

/**
 * Validates and decodes a long MessagePack value in slices. msgpackr cannot yield, so it would block the event loop.
 *
 * The reader accepts what `MsgpackScanner` accepts, and returns what msgpackr returns. It decodes leaves synchronously,
 * uses a generator only for containers and long strings, and delegates uncommon leaves to `readLeaf`. It counts steps
 * to decide when to yield, and estimates the heap size as it goes. All values of one reader share one heap limit.
 *
 * There is only one cursor, so one read must finish before the next begins.
 */
export class SlicedReader {
  readonly #deps: SlicedReaderDeps;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  /** Keys of the records that the current value has defined inline, by record id. */
  readonly #inlineRecords = new Map<number, readonly string[]>();
  #form = plainByte;
  #at = 0;
  #end = 0;
  #steps = 0;
  #heapBytes = 0;
  /** Bytes that records have saved so far, compared with writing the keys of each object. */
  #savedBytes = 0;

  constructor(deps: SlicedReaderDeps, bytes: Uint8Array) {
    this.#deps = deps;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Reads a value that begins with its form byte. Throws `invalid-value`. */
  *read(start: number, end: number): Sliced<unknown> {
    this.#at = start;
    this.#end = end;
    this.#inlineRecords.clear();
    this.#form = this.#readUnsigned(1);
    if (![plainByte, inlineByte, sharedByte].includes(this.#form)) throw malformedError(`it begins with ${this.#form}`);
    const leaf = this.#readLeaf();
    const value = leaf === notALeaf ? yield* this.#readNested(0) : leaf;
    if (this.#at !== end) throw malformedError('there are bytes after the value');
    return value;
  }

  /** Decodes a range of UTF-8 bytes. */
  readText(start: number, end: number): Sliced<string> {
    this.#at = start;
    this.#end = end;
    return this.#longString(end - start);
  }

  /**
   * Reads a leaf value, which covers most values without creating a generator. Otherwise returns `nested` and leaves
   * the cursor unchanged.
   */
  #readLeaf(): unknown {
    const start = this.#at;
    const token = this.#readUnsigned(1);
    this.#steps += 1;
    // The token is the MessagePack type byte: an integer (below 0x80, or from 0xe0), a map (0x80), an array (0x90) or a
    // short string (0xa0). With records, 0x40 to 0x7f are record ids instead of integers. The tokens from 0xdb begin
    // long strings, arrays and maps.
    if (token < 0x40 || (token < 0x80 && this.#form === plainByte)) return token;
    if (token >= 0xe0) return token - 0x100;
    if (token >= 0xa0 && token < 0xc0) return this.#shortString(token - 0xa0);
    const value = token < 0xa0 || token >= 0xdb ? notALeaf : this.#typedLeaf(token, start);
    if (value === notALeaf) this.#at = start;
    return value;
  }

  #typedLeaf(token: number, start: number): unknown {
    if (token === 0xc0) return null;
    if (token === 0xc2 || token === 0xc3) return token === 0xc3;
    if (token === 0xcb) return this.#view.getFloat64(this.#skip(8));
    if (token >= 0xcc && token <= 0xce) return this.#readUnsigned(1 << (token - 0xcc));
    if (token === 0xd0) return this.#view.getInt8(this.#skip(1));
    if (token === 0xd1) return this.#view.getInt16(this.#skip(2));
    if (token === 0xd2) return this.#view.getInt32(this.#skip(4));
    if (token >= 0xd9) return this.#shortString(this.#readUnsigned(token - 0xd8));
    return this.#uncommonLeaf(token, start);
  }

  /** Finds the end of a byte array, an extension or an uncommon number, and lets msgpackr decode it. */
  #uncommonLeaf(token: number, start: number): unknown {
    if (token >= 0xc4 && token <= 0xc6) {
      this.#addHeapCost(builtInCost);
      this.#skip(this.#readUnsigned(1 << (token - 0xc4)));
    } else if (token >= 0xd4 || (token >= 0xc7 && token <= 0xc9)) {
      const length = token >= 0xd4 ? 1 << (token - 0xd4) : this.#readUnsigned(1 << (token - 0xc7));
      const type = this.#readUnsigned(1);
      if (token === 0xd4 && nestedTypes.has(type)) return notALeaf;
      if (type !== 0) this.#addHeapCost(builtInCost);
      // A bigint takes longer to decode than a byte array of the same length.
      if (type === 0x42) this.#steps += length;
      this.#skip(length);
    } else if (token !== 0xc1) this.#skip(token === 0xca ? 4 : 8);
    this.#steps += leafSteps;
    return this.#deps.readLeaf({ bytes: this.#bytes, start, end: this.#at });
  }

  /** Reads a record (below 0x80), a long string (0xdb), a record definition or set (0xd4), an array or a map. */
  #readNested(depth: number): Sliced<unknown> {
    const token = this.#readUnsigned(1);
    this.#steps += nestedSteps;
    if (token < 0x80) return this.#record(this.#findKeys(token & 0x3f), depth);
    if (token === 0xdb) {
      this.#addHeapCost(textCost);
      return this.#longString(this.#readUnsigned(4));
    }
    if (token === 0xd4) {
      this.#addHeapCost(builtInCost);
      const [type, id] = [this.#readUnsigned(1), this.#readUnsigned(1) & 0x3f];
      return type === 0x72 ? this.#readRecordDefinition(id, depth) : this.#set(depth);
    }
    const count = token < 0xa0 ? token & 0x0f : this.#readUnsigned(token % 2 === 0 ? 2 : 4);
    if (token >= 0x90 && token < 0xde) return this.#list(count, depth);
    return this.#form === plainByte ? this.#object(count, depth) : this.#map(count, depth);
  }

  *#list(count: number, depth: number): Sliced<unknown[]> {
    const from = this.#offsetWithoutRecords;
    this.#enter(count, depth);
    if (count >= numberListMin && (yield* this.#isFloatList(count))) {
      return this.#rememberSize(yield* this.#numbers(count), from);
    }
    // Preallocate: an array that grows reserves 17 slots, which is more than the heap estimate counts.
    // oxlint-disable-next-line unicorn/no-new-array -- `Array.from` takes 50 times as long
    const items = new Array<unknown>(count);
    for (let index = 0; index < count; index += 1) {
      const leaf = this.#readLeaf();
      items[index] = leaf === notALeaf ? yield* this.#readNested(depth + 1) : leaf;
      if (this.#isSliceFull()) yield;
    }
    return this.#rememberSize(items, from);
  }

  /** Whether the next `count` values are all numbers, with at least one float64. It does not move the cursor. */
  *#isFloatList(count: number): Sliced<boolean> {
    let [at, hasFraction] = [this.#at, false];
    for (let index = 0; index < count; index += 1) {
      const bytes = at < this.#end ? findNumberBytes(this.#view.getUint8(at), this.#form !== plainByte) : 0;
      if (bytes === 0) return false;
      at += bytes;
      hasFraction ||= bytes === 9;
      this.#steps += 1;
      if (this.#isSliceFull()) yield;
    }
    return hasFraction;
  }

  /**
   * Reads an array of numbers, which V8 can store unboxed. It needs its own loop: if the same line of code also filled
   * arrays of other values, V8 would convert this array to the general kind, and box each number.
   */
  *#numbers(count: number): Sliced<number[]> {
    const numbers = createNumberList(count);
    for (let index = 0; index < count; index += 1) {
      numbers[index] = Number(this.#readLeaf());
      if (this.#isSliceFull()) yield;
    }
    return numbers;
  }

  *#object(count: number, depth: number): Sliced<unknown> {
    const from = this.#offsetWithoutRecords;
    // A reader with a heap limit also refuses an object with more fields than any node's encoder writes. Every later
    // traversal of such an object would block the event loop while it lists the keys.
    if (count > fieldsMax && this.#deps.heapBytesMax !== Infinity) {
      throw malformedError(`an object has ${count} fields`);
    }
    this.#addHeapCost(objectCost + count * (count > fastFieldsMax ? builtInCost : fieldCost));
    if (count > 0 && depth >= dataDepthMax) throw malformedError(tooDeep);
    const object: Record<string, unknown> = {};
    for (let index = 0; index < count; index += 1) {
      const key = this.#key();
      const leaf = this.#readLeaf();
      object[key] = leaf === notALeaf ? yield* this.#readNested(depth + 1) : leaf;
      if (this.#isSliceFull()) yield;
    }
    // Mark an object with thousands of fields, so that later code can avoid listing its keys.
    if (isWideCount(count)) markWide(object);
    return this.#rememberSize(object, from);
  }

  *#record(keys: readonly string[], depth: number): Sliced<unknown> {
    const from = this.#offsetWithoutRecords;
    // As a map, the object would have a header of three bytes instead of one, and each key would have a length byte.
    this.#savedBytes += 2;
    this.#enter(keys.length, depth);
    const object: Record<string, unknown> = {};
    for (const key of keys) {
      this.#savedBytes += 1 + key.length;
      const leaf = this.#readLeaf();
      object[key] = leaf === notALeaf ? yield* this.#readNested(depth + 1) : leaf;
      this.#steps += fieldSteps;
      if (this.#isSliceFull()) yield;
    }
    if (isWideCount(keys.length)) markWide(object);
    return this.#rememberSize(object, from);
  }

  *#map(count: number, depth: number): Sliced<unknown> {
    const from = this.#offsetWithoutRecords;
    this.#addHeapCost(builtInCost + count * fieldCost);
    const parts = yield* this.#list(count * 2, depth);
    const map = new Map<unknown, unknown>();
    for (let index = 0; index < parts.length; index += 2) {
      map.set(parts[index], parts[index + 1]);
      this.#steps += fieldSteps;
      if (this.#isSliceFull()) yield;
    }
    return this.#rememberSize(map, from);
  }

  *#set(depth: number): Sliced<unknown> {
    const from = this.#offsetWithoutRecords;
    const [items] = yield* this.#list(1, depth);
    if (!Array.isArray(items)) throw malformedError('a set has no list of items');
    const set = new Set<unknown>();
    for (const item of items) {
      set.add(item);
      this.#steps += fieldSteps;
      if (this.#isSliceFull()) yield;
    }
    // A set may be the envelope of an instance of a registered class, which is then restored.
    return unwrapSet(this.#rememberSize(set, from), this.#deps.onUnknownClass);
  }

  /** Reads an inline record definition: its keys, and the values of its first use. */
  *#readRecordDefinition(id: number, depth: number): Sliced<unknown> {
    if (this.#form === plainByte) throw malformedError('records are not allowed here');
    if (this.#form === sharedByte && id < sharedRecordsMax) throw malformedError(`record ${id} belongs to the lane`);
    const start = this.#at;
    const token = this.#readUnsigned(1);
    if (token !== 0xdc && (token < 0x90 || token >= 0xa0)) throw malformedError('a record without keys');
    const keys: string[] = [];
    for (let left = token === 0xdc ? this.#readUnsigned(2) : token - 0x90; left > 0; left -= 1) {
      this.#addHeapCost(builtInCost);
      keys.push(this.#key());
      if (this.#isSliceFull()) yield;
    }
    this.#inlineRecords.set(id, keys);
    // Plain MessagePack would have no definition, so its bytes count against the savings.
    this.#savedBytes -= this.#at - start + 2;
    return yield* this.#record(keys, depth);
  }

  *#longString(length: number): Sliced<string> {
    let text = '';
    for (let start = this.#skip(length); start < this.#at;) {
      const end = this.#findCharBoundary(start + stringChunkBytes);
      text += this.#decodeUtf8(start, end);
      start = end;
      if (this.#isSliceFull()) yield;
    }
    return text;
  }

  /**
   * Returns the first character boundary at or after `offset`. A UTF-8 character has at most three continuation bytes.
   */
  #findCharBoundary(offset: number): number {
    let at = Math.min(offset, this.#at);
    while (at < Math.min(offset + 3, this.#at) && (this.#view.getUint8(at) & 0xc0) === 0x80) at += 1;
    return at;
  }

  /** The cursor position as it would be without records. Differences of it give the sizes for `findDecodedSize`. */
  get #offsetWithoutRecords(): number {
    return this.#at + this.#savedBytes;
  }

  #rememberSize<Value extends object>(value: Value, from: number): Value {
    if (this.#offsetWithoutRecords - from >= recordedBytesMin) {
      decodedSizes.set(value, this.#offsetWithoutRecords - from);
    }
    return value;
  }

  #findKeys(id: number): readonly string[] {
    const keys = this.#inlineRecords.get(id) ?? (this.#form === sharedByte ? this.#deps.shared[id] : undefined);
    if (keys === undefined) throw malformedError(`no record ${id} was defined`);
    return keys;
  }

  #key(): string {
    const token = this.#readUnsigned(1);
    const isShort = token >= 0xa0 && token < 0xc0;
    if (!isShort && token !== 0xd9 && token !== 0xda) throw malformedError('a map has a key that is not a string');
    const key = this.#decodeUtf8(this.#skip(isShort ? token - 0xa0 : this.#readUnsigned(token - 0xd8)), this.#at);
    if (key === '__proto__') throw malformedError('the key __proto__ is refused');
    this.#steps += fieldSteps;
    return key;
  }

  #shortString(length: number): string {
    this.#addHeapCost(textCost);
    return this.#decodeUtf8(this.#skip(length), this.#at);
  }

  #decodeUtf8(start: number, end: number): string {
    this.#steps += 2 + Math.floor((end - start) / bytesPerStep);
    return utf8Slice.call(this.#bytes, start, end);
  }

  #enter(count: number, depth: number): void {
    if (count > this.#end - this.#at) throw malformedError(truncated);
    if (depth >= dataDepthMax) throw malformedError(tooDeep);
    this.#addHeapCost(objectCost + count * itemCost);
  }

  #addHeapCost(bytes: number): void {
    this.#heapBytes += bytes;
    if (this.#heapBytes > this.#deps.heapBytesMax) throw tooManyParts(this.#deps.heapBytesMax);
  }

  #readUnsigned(length: number): number {
    const start = this.#skip(length);
    if (length === 1) return this.#view.getUint8(start);
    return length === 2 ? this.#view.getUint16(start) : this.#view.getUint32(start);
  }

  /** Advances the cursor, and returns the start of the skipped bytes. */
  #skip(length: number): number {
    if (length > this.#end - this.#at) throw malformedError(truncated);
    this.#at += length;
    return this.#at - length;
  }

  #isSliceFull(): boolean {
    if (this.#steps < stepsPerSlice) return false;
    this.#steps = 0;
    return true;
  }
}

const truncated = 'it ends too early';
const tooDeep = `it is nested deeper than ${dataDepthMax}`;

function malformedError(reason: string): ClusterError {
  return malformed('application/msgpack', reason);
}
