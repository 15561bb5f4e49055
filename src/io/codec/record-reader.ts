import { dataDepthMax } from '../../base/data.ts';
import { generate } from './generate.ts';
import { FastPathGate } from './fast-path-gate.ts';

/**
 * Fast path for decoding the MessagePack events of a lane, which is the stream of events from one node. It handles
 * values in which all objects are *records*: the sender has defined their key lists earlier, and now sends only the
 * number of the list and the values.
 *
 * It validates and builds in one pass, while the general path first needs a pass of `MsgpackScanner`. It bails out on
 * anything uncommon, including malformed bytes. The general path then decodes the value or reports the error.
 */
export class RecordReader {
  readonly #canGenerateCode: boolean;
  readonly #records: RecordDefinition[] = [];
  #bytes: Uint8Array = noBytes;
  #view: DataView = new DataView(noBytes.buffer);
  #start = 0;
  #at = 0;
  #end = 0;
  #depth = 0;
  #isFailed = false;
  /** Turns this fast path mostly off while it keeps failing. */
  readonly #gate = new FastPathGate(failuresMax);
  /**
   * All bytes of a short value as one Latin-1 string, created on first use. Slicing it is ten times faster than
   * creating a new string.
   */
  #latin1Text = '';

  /** `canGenerateCode` allows code generation at run time. */
  constructor(canGenerateCode: boolean) {
    this.#canGenerateCode = canGenerateCode;
  }

  /** Adds the next record of the lane. Its keys MUST be different from each other and from `__proto__`. */
  define(keys: readonly string[]): void {
    this.#records.push({ keys, make: undefined, useCount: 0 });
  }

  /** Returns the value, or `notRead`. */
  read(bytes: Uint8Array, start: number, end: number): unknown {
    if (!this.#gate.isWorthTrying()) return notRead;
    if (bytes !== this.#bytes) this.#setBytes(bytes);
    this.#start = start;
    this.#at = start;
    this.#end = end;
    this.#depth = 0;
    this.#isFailed = false;
    this.#latin1Text = '';
    const value = this.next();
    if (!this.#isComplete()) return notRead;
    this.#gate.succeed();
    return value;
  }

  /** Drops the reference to the bytes of the last value. */
  release(): void {
    this.#setBytes(noBytes);
  }

  #setBytes(bytes: Uint8Array): void {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  #isComplete(): boolean {
    return !this.#isFailed && this.#at === this.#end;
  }

  /** Reads one value; the generated code calls this. After a failure it returns `undefined` and reads no further. */
  next(): unknown {
    if (this.#at >= this.#end) return this.#fail();
    const token = this.#bytes[this.#at++] ?? 0;
    // The token is the MessagePack type byte: a small integer (below 0x40, or from 0xe0), a record (0x40), a map
    // (0x80), an array (0x90) or a short string (0xa0). Maps are left to the general path.
    if (token < 0x40) return token;
    if (token < 0x80) return this.#object(token - 0x40);
    if (token >= 0xe0) return token - 0x100;
    if (token < 0x90) return this.#fail();
    if (token < 0xa0) return this.#array(token - 0x90);
    return token < 0xc0 ? this.#string(token - 0xa0) : this.#typedValue(token);
  }

  #typedValue(token: number): unknown {
    switch (token) {
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      case 0xd4:
        // An extension of one byte: only type 0 is read here, which means `undefined`.
        return this.#consume(2) && this.#bytes[this.#at - 2] === 0 ? undefined : this.#fail();
      case 0xd9:
        return this.#string(this.#unsigned(1));
      case 0xda:
        return this.#string(this.#unsigned(2));
      case 0xdb:
        return this.#string(this.#unsigned(4));
      case 0xdc:
        return this.#array(this.#unsigned(2));
      default:
        return this.#number(token);
    }
  }

  #number(token: number): number | undefined {
    switch (token) {
      case 0xcb:
        return this.#consume(8) ? this.#view.getFloat64(this.#at - 8) : undefined;
      case 0xcc:
        return this.#unsigned(1);
      case 0xcd:
        return this.#unsigned(2);
      case 0xce:
        return this.#unsigned(4);
      case 0xd0:
        return this.#consume(1) ? this.#view.getInt8(this.#at - 1) : undefined;
      case 0xd1:
        return this.#consume(2) ? this.#view.getInt16(this.#at - 2) : undefined;
      case 0xd2:
        return this.#consume(4) ? this.#view.getInt32(this.#at - 4) : undefined;
      default:
        return this.#fail();
    }
  }

  #unsigned(length: number): number {
    if (!this.#consume(length)) return 0;
    let value = 0;
    for (let at = this.#at - length; at < this.#at; at += 1) value = value * 0x100 + (this.#bytes[at] ?? 0);
    return value;
  }

  #string(length: number): string {
    if (!this.#consume(length)) return '';
    const end = this.#at;
    const start = end - length;
    let bits = 0;
    for (let at = start; at < end; at += 1) bits |= this.#bytes[at] ?? 0;
    if (bits > 0x7f) return utf8Slice.call(this.#bytes, start, end);
    // A substring keeps the whole `#latin1Text` in memory, so only short values use it.
    if (this.#end - this.#start > latin1TextBytesMax) return latin1Slice.call(this.#bytes, start, end);
    if (this.#latin1Text === '') this.#latin1Text = latin1Slice.call(this.#bytes, this.#start, this.#end);
    return this.#latin1Text.slice(start - this.#start, end - this.#start);
  }

  #object(recordId: number): unknown {
    const record = this.#records[recordId];
    if (record === undefined || this.#depth >= dataDepthMax) return this.#fail();
    this.#depth += 1;
    const value = record.make === undefined ? this.#readWithLoop(record) : record.make(this);
    this.#depth -= 1;
    return value;
  }

  #readWithLoop(record: RecordDefinition): unknown {
    const { keys } = record;
    if (this.#canGenerateCode) {
      record.useCount += 1;
      if (record.useCount === compileThreshold) record.make = generateReader(keys);
    }
    const object: Record<string, unknown> = {};
    for (const key of keys) object[key] = this.next();
    return object;
  }

  /** Reads an array. It grows with the items actually read, so a forged count cannot make it large. */
  #array(length: number): unknown {
    if (length > this.#end - this.#at || this.#depth >= dataDepthMax) return this.#fail();
    this.#depth += 1;
    const items: unknown[] = [];
    for (let index = 0; index < length && !this.#isFailed; index += 1) items.push(this.next());
    this.#depth -= 1;
    return items;
  }

  /** Advances by `length` bytes. If fewer remain, it fails the read and returns false. */
  #consume(length: number): boolean {
    if (length > this.#end - this.#at) {
      this.#fail();
      return false;
    }
    this.#at += length;
    return true;
  }

  #fail(): undefined {
    this.#isFailed = true;
    this.#at = this.#end;
    return undefined;
  }
}

/** The result for a value that only the general path can read. */
export const notRead: unique symbol = Symbol('not read');

interface RecordDefinition {
  readonly keys: readonly string[];
  make: ((reader: RecordReader) => unknown) | undefined;
  useCount: number;
}

/** How often a record must be seen before code is generated for it. */
const compileThreshold = 8;

/** Number of consecutive failures after which the fast path is only tried occasionally. */
const failuresMax = 64;

/** Maximum size of a value whose strings are sliced from `#latin1Text`. */
const latin1TextBytesMax = 512;

const noBytes = new Uint8Array(0);
const { latin1Slice, utf8Slice } = Buffer.prototype;

/**
 * Generates a function that builds a record as an object literal. JavaScript evaluates the properties in order, so they
 * are read in the order of the keys.
 */
function generateReader(keys: readonly string[]): RecordDefinition['make'] {
  const parts = keys.map((key) => `${JSON.stringify(key)}: r.next()`);
  try {
    return generate<RecordDefinition['make']>(`return function make(r) {\nreturn {${parts.join(', ')}};\n};`);
  } catch {
    // A policy that was set later forbids generated code. The loop gives the same result, only slower.
    return undefined;
  }
}
