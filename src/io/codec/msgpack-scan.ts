import { dataDepthMax } from '../../base/data.ts';
import { isEnvelopeAt } from './class-envelope.ts';
import { fieldsMax } from './data-codec.ts';

/**
 * Validates received MessagePack before msgpackr decodes it, without building any values. It checks that all lengths
 * fit into the bytes, that nesting is bounded, that every type is valid for data, and that no key is `__proto__`.
 * `estimateHeap` runs the same scan to estimate the heap size of the decoded value.
 *
 * Records are those of msgpackr: a byte from 0x40 to 0x7f refers to a list of keys. Either the lane (the stream of
 * events from one node) has defined that list earlier, or the value defines it inline (0xd4 0x72 id, keys, first
 * values). A token is the type byte that begins each value.
 *
 * Each private step returns an error message, or `undefined` on success. The scanner is reusable: `scan` resets its
 * state, and afterwards the public fields describe the scanned value.
 */
export class MsgpackScanner {
  /** Total size of all byte arrays and extensions in the last value. Nearly all of these decode to off-heap memory. */
  arrayBytes = 0;
  /** Whether the last value contains a `bin`, which stands for a Buffer. */
  hasBuffer = false;
  /** Whether the last value contains an instance of a registered class. */
  hasEnvelope = false;
  /** Number of values still expected at each nesting level, up to `#depth`. */
  readonly #remaining = new Int32Array(dataDepthMax + 2);
  #bytes: Uint8Array = noBytes;
  #at = 0;
  #end = 0;
  #depth = 0;
  /** Number of fields of each record that the current value has defined inline, by record id. */
  #inlineRecords: Map<number, number> | undefined;
  #mode: ScanMode = plainMode;
  #heapBytes = 0;
  /**
   * Limit for the estimate in `#heapBytes`. It is `noLimit` outside of `estimateHeap`, which turns the estimate off.
   */
  #heapBytesMax = noLimit;

  /**
   * Estimates the heap size of the objects of a value, excluding the contents of strings and byte arrays. It stops soon
   * after exceeding `bytesMax`. Returns an error message if the value is malformed.
   */
  estimateHeap(
    { bytes, start, end }: { bytes: Uint8Array; start: number; end: number },
    mode: ScanMode,
    bytesMax: number,
  ): number | string {
    this.#heapBytesMax = bytesMax;
    const error = this.scan(bytes, start, end, mode);
    this.#heapBytesMax = noLimit;
    return error === undefined || this.#heapBytes > bytesMax ? this.#heapBytes : error;
  }

  /** Returns an error message, or `undefined` if the bytes are valid. */
  scan(bytes: Uint8Array, start: number, end: number, mode: ScanMode): string | undefined {
    this.#heapBytes = 0;
    this.arrayBytes = 0;
    this.hasBuffer = false;
    this.hasEnvelope = false;
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    this.#depth = 0;
    this.#inlineRecords = undefined;
    this.#mode = mode;
    this.#remaining[0] = 1;
    const error = this.#walk();
    this.#bytes = noBytes;
    return error ?? (this.#at === end ? undefined : 'there are bytes after the value');
  }

  #walk(): string | undefined {
    while (this.#depth >= 0) {
      const left = this.#remaining[this.#depth] ?? 0;
      if (left === 0) {
        this.#depth -= 1;
        continue;
      }
      this.#remaining[this.#depth] = left - 1;
      if (this.#at >= this.#end) return truncated;
      const error = this.#scanValue(this.#bytes[this.#at++] ?? 0);
      if (error !== undefined) return error;
      if (this.#at > this.#end) return truncated;
    }
    return undefined;
  }

  /**
   * Checks a value by its token. These tokens contain a number or a length: integers (below 0x80, and from 0xe0), maps
   * (0x80), arrays (0x90) and strings (0xa0). With records, 0x40 to 0x7f are record ids instead of integers.
   */
  #scanValue(token: number): string | undefined {
    if (token < 0x40 || token >= 0xe0) return undefined;
    if (token < 0x80) return this.#mode.records ? this.#record(token & 0x3f) : undefined;
    if (token < 0x90) return this.#map(token - 0x80);
    if (token < 0xa0) return this.#enter(token - 0x90);
    if (token < 0xc0) return this.#skipLeaf(token - 0xa0, textCost);
    return this.#scanTypedValue(token);
  }

  /**
   * Checks the tokens from 0xc0: nil and booleans (to 0xc3), bin (0xc4), ext (0xc7), numbers (0xca), fixext (0xd4),
   * strings (0xd9), arrays (0xdc) and maps (0xde).
   */
  #scanTypedValue(token: number): string | undefined {
    if (token >= 0xca && token <= 0xd3) return this.#skip(numberBytes[token - 0xca] ?? 0);
    if (token >= 0xd4 && token <= 0xd8) return this.#extension(1 << (token - 0xd4));
    if (token < 0xc4) return token === 0xc1 ? 'an unused token' : undefined;
    const length = this.#readLength(1 << lengthBytesLog(token));
    if (token >= 0xc7 && token <= 0xc9) return this.#extension(length);
    if (token === 0xdc || token === 0xdd) return this.#enter(length);
    if (token === 0xde || token === 0xdf) return this.#map(length);
    if (token > 0xc6) return this.#skipLeaf(length, textCost);
    this.arrayBytes += length;
    this.hasBuffer = true;
    return this.#skipLeaf(length, builtInCost);
  }

  #skipLeaf(length: number, cost: number): string | undefined {
    return this.#addHeapCost(cost) ?? this.#skip(length);
  }

  #addHeapCost(bytes: number): string | undefined {
    if (this.#heapBytesMax === noLimit) return undefined;
    this.#heapBytes += bytes;
    return this.#heapBytes > this.#heapBytesMax ? 'it has too many parts' : undefined;
  }

  #readLength(bytes: number): number {
    let length = 0;
    for (let index = 0; index < bytes; index += 1) length = length * 256 + (this.#bytes[this.#at++] ?? 0);
    return length;
  }

  #skip(length: number): string | undefined {
    this.#at += length;
    return undefined;
  }

  /** Expects `count` more values one level deeper. Each takes at least one byte. */
  #enter(count: number): string | undefined {
    if (count > this.#end - this.#at) return truncated;
    if (this.#depth >= dataDepthMax) return `it is nested deeper than ${dataDepthMax}`;
    this.#depth += 1;
    this.#remaining[this.#depth] = count;
    return this.#addHeapCost(objectCost + count * itemCost);
  }

  #map(count: number): string | undefined {
    // The keys of plain maps become property names. With records, a map becomes a `Map`, whose keys may be anything.
    if (this.#mode.records) return this.#addHeapCost(builtInCost + count * fieldCost) ?? this.#enter(count * 2);
    // No node can send such an object on, and merely listing its keys takes long.
    if (count > fieldsMax && this.#heapBytesMax !== noLimit) return `an object has ${count} fields`;
    const error = this.#addHeapCost(objectCost + count * (count > fastFieldsMax ? builtInCost : fieldCost));
    return count === 0 || error !== undefined ? error : this.#object(count);
  }

  /** Checks the keys and values of a plain map. Each value is checked by a nested walk. */
  #object(count: number): string | undefined {
    if (this.#depth >= dataDepthMax) return `it is nested deeper than ${dataDepthMax}`;
    const outer = this.#depth;
    for (let index = 0; index < count; index += 1) {
      const error = this.#scanKey() ?? this.#walkOne(outer);
      if (error !== undefined) return error;
    }
    this.#depth = outer;
    return undefined;
  }

  /** Checks exactly one value, one level below `outer`. */
  #walkOne(outer: number): string | undefined {
    const floor = outer + 1;
    this.#depth = floor;
    this.#remaining[floor] = 1;
    while (this.#depth >= floor) {
      const left = this.#remaining[this.#depth] ?? 0;
      if (left === 0) {
        this.#depth -= 1;
        continue;
      }
      this.#remaining[this.#depth] = left - 1;
      if (this.#at >= this.#end) return truncated;
      const error = this.#scanValue(this.#bytes[this.#at++] ?? 0);
      if (error !== undefined) return error;
    }
    return undefined;
  }

  #scanKey(): string | undefined {
    const token = this.#bytes[this.#at++] ?? 0;
    let length: number;
    if (token >= 0xa0 && token < 0xc0) length = token - 0xa0;
    else if (token === 0xd9) length = this.#readLength(1);
    else if (token === 0xda) length = this.#readLength(2);
    else return 'a map has a key that is not a string';
    const start = this.#at;
    this.#at += length;
    if (this.#at > this.#end) return truncated;
    return length === protoKey.length && isProtoKey(this.#bytes, start) ? 'the key __proto__ is refused' : undefined;
  }

  #record(id: number): string | undefined {
    const fields = this.#inlineRecords?.get(id) ?? this.#mode.shared?.[id];
    return fields === undefined ? `no record ${id} was defined` : this.#enter(fields);
  }

  /** Checks an extension. Type 0 is `undefined`, 0x72 a record definition and 0x73 a `Set`. */
  #extension(length: number): string | undefined {
    const type = this.#bytes[this.#at++] ?? 0;
    const error = this.#addHeapCost(type === 0 ? 0 : builtInCost);
    if (error !== undefined) return error;
    if (type === 0x72 && length === 1) return this.#scanDefinition();
    if (type === 0x73 && length === 1) {
      // A Set: a filler byte, then an array.
      this.#at += 1;
      this.hasEnvelope ||= isEnvelopeAt(this.#bytes, this.#at);
      return this.#enter(1);
    }
    this.arrayBytes += length;
    return findExtensionError(type, length) ?? this.#skip(length);
  }

  /** Checks an inline record definition: its id, its keys, and the values of its first use. */
  #scanDefinition(): string | undefined {
    const id = (this.#bytes[this.#at++] ?? 0) & 0x3f;
    if (!this.#mode.records) return 'records are not allowed here';
    if (this.#mode.shared !== undefined && id < sharedRecordsMax) return `record ${id} belongs to the lane`;
    const token = this.#bytes[this.#at++] ?? 0;
    const count = token >= 0x90 && token < 0xa0 ? token - 0x90 : token === 0xdc ? this.#readLength(2) : -1;
    if (count < 0) return 'a record without keys';
    if (count > this.#end - this.#at) return truncated;
    for (let index = 0; index < count; index += 1) {
      const error = this.#addHeapCost(builtInCost) ?? this.#scanKey();
      if (error !== undefined) return error;
    }
    this.#inlineRecords ??= new Map();
    this.#inlineRecords.set(id, count);
    return this.#enter(count);
  }
}

/** The encodings that the scanned bytes may use. */
export interface ScanMode {
  /** True: objects are records and maps are `Map`s. False: maps are objects. */
  readonly records: boolean;
  /** Number of fields of each record that the lane has defined; `undefined` outside of lanes. */
  readonly shared: readonly number[] | undefined;
}

/** Mode in which objects are maps and records are not allowed. */
export const plainMode: ScanMode = { records: false, shared: undefined };

/** Mode in which records may be defined inline. */
export const inlineMode: ScanMode = { records: true, shared: undefined };

/**
 * Maximum number of records that a lane may define. One byte can refer to 64 records: half belong to the lane, and half
 * to inline definitions.
 */
export const sharedRecordsMax = 32;

/** Upper bound of the estimated heap bytes per encoded byte. */
export const heapPerByteMax = 320;

const noLimit = -1;
/**
 * Approximate heap cost of each kind of value, in bytes. A field of a very large object costs as much as a Map, a date
 * or a typed array.
 */
const [itemCost, textCost, fieldCost, objectCost, builtInCost] = [16, 24, 48, 56, 200];
/** An object with more fields than this counts as very large. */
const fastFieldsMax = 128;
const truncated = 'it ends too early';
const bigintBytesMax = 1024;
const noBytes = new Uint8Array(0);
const protoKey = [0x5f, 0x5f, 0x70, 0x72, 0x6f, 0x74, 0x6f, 0x5f, 0x5f];

/** Bytes after the token: float32, float64, unsigned 8 to 64, signed 8 to 64. */
const numberBytes = [4, 8, 1, 2, 4, 8, 1, 2, 4, 8];

/**
 * Checks the type and length of an extension. Only undefined (0), dates (0xff), typed arrays (0x74) and bigints (0x42)
 * are allowed.
 */
function findExtensionError(type: number, length: number): string | undefined {
  if (type === 0xff || (type === 0 && length === 1)) return undefined;
  if (type === 0x74) return length === 0 ? truncated : undefined;
  if (type !== 0x42) return `extension ${type} is not data`;
  // Limit the length, because the time to read a bigint grows faster than linearly.
  return length === 0 || length > bigintBytesMax ? 'a bigint of a wrong length' : undefined;
}

function isProtoKey(bytes: Uint8Array, start: number): boolean {
  for (let index = 0; index < protoKey.length; index += 1) if (bytes[start + index] !== protoKey[index]) return false;
  return true;
}

/**
 * What follows a token of the plain form: a length field, fixed bytes, and then bytes or values for each unit of the
 * length.
 */
export interface TokenLayout {
  readonly lengthBytes: number;
  /** The length, if the token itself encodes it. */
  readonly length: number;
  readonly fixedBytes: number;
  /** 1 for a list and 2 for a map. With 0 the length counts bytes. */
  readonly valuesPerUnit: number;
}

/**
 * Returns the layout of a token, with the same sizes as the scanner uses, for code that skips values without validating
 * them.
 */
export function tokenToLayout(token: number): TokenLayout {
  const empty = { lengthBytes: 0, length: 0, fixedBytes: 0, valuesPerUnit: 0 };
  if (token < 0x80 || token >= 0xe0) return empty;
  if (token < 0xa0) return { ...empty, length: token & 0x0f, valuesPerUnit: token < 0x90 ? 2 : 1 };
  if (token < 0xc4) return { ...empty, length: token < 0xc0 ? token - 0xa0 : 0 };
  if (token >= 0xca && token <= 0xd8) {
    return { ...empty, fixedBytes: numberBytes[token - 0xca] ?? 1 + (1 << (token - 0xd4)) };
  }
  const lengthBytes = 1 << lengthBytesLog(token);
  if (token >= 0xdc) return { ...empty, lengthBytes, valuesPerUnit: token < 0xde ? 1 : 2 };
  return { ...empty, lengthBytes, fixedBytes: Number(token >= 0xc7 && token <= 0xc9) };
}

/**
 * Binary logarithm of the size of the length field. There are three sizes for bin, ext and str, and two for arrays and
 * maps.
 */
function lengthBytesLog(token: number): number {
  if (token <= 0xc6) return token - 0xc4;
  if (token <= 0xc9) return token - 0xc7;
  if (token <= 0xdb) return token - 0xd9;
  return token % 2 === 0 ? 1 : 2;
}
