import { type ByteWriter, emptyBytes, retainedBytesMax } from '../../base/bytes.ts';
import { dataDepthMax } from '../../base/data.ts';
import { textInto } from '../../base/text.ts';
import { sharedByte } from './msgpack-forms.ts';
import { FastPathGate } from './fast-path-gate.ts';

/**
 * Fast path for encoding events as MessagePack for a lane, which is the stream of events to one node. It handles values
 * in which all objects are *records* in msgpackr's format: their key lists were defined earlier, so only the number of
 * the list and the values are written.
 *
 * It validates and writes in one pass, while the general path first checks that the value is data, then looks up each
 * record key by key, and then copies the result. It bails out on anything uncommon, including values that are not data,
 * and the general path handles those.
 *
 * The record of an object is predicted to be the one that the previous value had at the same position. After a
 * misprediction, all records are searched.
 */
export class RecordWriter {
  readonly #records: KnownRecord[] = [];
  readonly #root: Prediction = { record: undefined, isMixed: false };
  #writer: ByteWriter | undefined;
  #bytes: Uint8Array = emptyBytes;
  #view: DataView = new DataView(emptyBytes.buffer);
  #at = 0;
  /** Turns this fast path mostly off while it keeps failing. */
  readonly #gate = new FastPathGate(failuresMax);

  /** Adds the next record of the lane. `__proto__` MUST NOT be among its keys. */
  define(keys: readonly string[]): void {
    const predictions = keys.map((): Prediction => ({ record: undefined, isMixed: false }));
    this.#records.push({ token: firstRecordToken + this.#records.length, keys, predictions });
  }

  /**
   * Appends a value to `writer`, preceded by the byte that names this encoding (`sharedByte`). Returns false, with
   * nothing written, if the value needs the general path. MUST NOT be called from a getter of a value that is being
   * written.
   */
  write(value: unknown, writer: ByteWriter): boolean {
    if (this.#records.length === 0 || !this.#gate.isWorthTrying()) return false;
    const start = writer.length;
    let isWritten = false;
    try {
      this.#writer = writer;
      this.#at = start;
      this.#reserve(1);
      this.#bytes[this.#at++] = sharedByte;
      isWritten = this.#writeValue(value, 0, this.#root);
    } finally {
      this.#writer = undefined;
      writer.close(isWritten ? this.#at : start);
      if (this.#bytes.length > retainedBytesMax) this.#setBytes(emptyBytes);
    }
    if (isWritten) this.#gate.succeed();
    return isWritten;
  }

  #setBytes(bytes: Uint8Array): void {
    if (bytes === this.#bytes) return;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Commits the bytes up to `#at` to the writer, and makes room for more. That may replace the writer's buffer. */
  #reserve(moreBytes: number): void {
    const writer = this.#writer;
    if (writer === undefined) return;
    writer.close(this.#at);
    writer.open(moreBytes);
    this.#setBytes(writer.buffer);
  }

  /** Writes one value as MessagePack. Returns false if it needs the general path. */
  #writeValue(value: unknown, depth: number, prediction: Prediction): boolean {
    if (this.#bytes.length - this.#at < smallValueBytes) this.#reserve(smallValueBytes);
    if (typeof value === 'string') return this.#string(value);
    if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'boolean') this.#bytes[this.#at++] = value ? 0xc3 : 0xc2;
    else if (value === null) this.#bytes[this.#at++] = 0xc0;
    else if (value === undefined) this.#undefined();
    else return typeof value === 'object' && this.#writeContainer(value, depth, prediction);
    return true;
  }

  /** msgpackr writes `undefined` as an extension of type 0. */
  #undefined(): void {
    this.#bytes[this.#at++] = 0xd4;
    this.#bytes[this.#at++] = 0;
    this.#bytes[this.#at++] = 0;
  }

  #number(value: number): void {
    // Only a float can hold -0.
    if (value >>> 0 === value && (value !== 0 || 1 / value > 0)) {
      this.#unsigned(value);
    } else if (value < 0 && value >> 0 === value) {
      this.#negative(value);
    } else {
      this.#bytes[this.#at] = 0xcb;
      this.#view.setFloat64(this.#at + 1, value);
      this.#at += 9;
    }
  }

  #unsigned(value: number): void {
    const bytes = this.#bytes;
    if (value < firstRecordToken) {
      bytes[this.#at++] = value;
    } else if (value < 0x100) {
      bytes[this.#at++] = 0xcc;
      bytes[this.#at++] = value;
    } else if (value < 0x1_0000) {
      bytes[this.#at] = 0xcd;
      this.#view.setUint16(this.#at + 1, value);
      this.#at += 3;
    } else {
      bytes[this.#at] = 0xce;
      this.#view.setUint32(this.#at + 1, value);
      this.#at += 5;
    }
  }

  #negative(value: number): void {
    const bytes = this.#bytes;
    if (value >= -0x20) {
      bytes[this.#at++] = value;
    } else if (value >= -0x80) {
      bytes[this.#at++] = 0xd0;
      bytes[this.#at++] = value;
    } else if (value >= -0x8000) {
      bytes[this.#at] = 0xd1;
      this.#view.setInt16(this.#at + 1, value);
      this.#at += 3;
    } else {
      bytes[this.#at] = 0xd2;
      this.#view.setInt32(this.#at + 1, value);
      this.#at += 5;
    }
  }

  #string(text: string): boolean {
    const { length } = text;
    if (length > shortStringMax) return this.#longString(text);
    const bytes = this.#bytes;
    const start = this.#at + 1;
    let combinedBits = 0;
    for (let index = 0; index < length; index += 1) {
      const unit = text.charCodeAt(index);
      combinedBits |= unit;
      bytes[start + index] = unit;
    }
    if (combinedBits > 0x7f) return this.#longString(text);
    bytes[start - 1] = 0xa0 | length;
    this.#at = start + length;
    return true;
  }

  /**
   * Writes a long or non-ASCII string. The length field is sized for the worst case, which is valid because readers
   * accept any width. Returns false for a string with a lone surrogate, which UTF-8 cannot hold.
   */
  #longString(text: string): boolean {
    const textMax = text.length * 3;
    const headBytes = textMax < 0x100 ? 2 : textMax < 0x1_0000 ? 3 : 5;
    const at = this.#at;
    const length = this.#putUtf8(text, headBytes);
    if (headBytes === 2) {
      this.#bytes[at] = 0xd9;
      this.#bytes[at + 1] = length;
    } else if (headBytes === 3) {
      this.#bytes[at] = 0xda;
      this.#view.setUint16(at + 1, length);
    } else {
      this.#bytes[at] = 0xdb;
      this.#view.setUint32(at + 1, length);
    }
    this.#at = at + headBytes + length;
    return length === text.length || text.isWellFormed();
  }

  /**
   * Writes a string as UTF-8, and returns its size. Most strings need only a third of the worst case, so it first tries
   * the available space before it grows the writer.
   */
  #putUtf8(text: string, headBytes: number): number {
    const start = this.#at + headBytes;
    if (this.#bytes.length - start >= text.length + characterBytesMax) {
      const length = textInto(text, this.#bytes.subarray(start));
      // The encoder stops early only if the next character does not fit.
      if (this.#bytes.length - start - length >= characterBytesMax) return length;
    }
    this.#reserve(headBytes + text.length * 3);
    return textInto(text, this.#bytes.subarray(start));
  }

  #writeContainer(value: object, depth: number, prediction: Prediction): boolean {
    if (depth >= dataDepthMax) return false;
    if (Array.isArray(value)) return this.#array(value, depth, prediction);
    if (Object.getPrototypeOf(value) !== Object.prototype) return false;
    const fields = value as Fields;
    const predicted = prediction.record;
    if (predicted !== undefined && !prediction.isMixed) {
      const result = this.#writeRecord(fields, predicted, depth);
      if (result !== 'other') return result === 'whole';
      // The prediction was wrong, which may show only after nested objects have been written. From now on, compare the
      // keys at this position first, so that those objects are not written repeatedly.
      prediction.isMixed = true;
    }
    const record =
      predicted !== undefined && hasKeys(value, predicted.keys) ? predicted : findRecord(this.#records, value);
    prediction.record = record;
    return record !== undefined && this.#writeRecord(fields, record, depth) === 'whole';
  }

  /**
   * Writes an object as the given record. Returns:
   * - `whole` if it was written.
   * - `other` if it has different keys. Nothing is written, and the caller can try another record.
   * - `no` if something in it needs the general path.
   */
  #writeRecord(value: Fields, { token, keys, predictions }: KnownRecord, depth: number): 'whole' | 'other' | 'no' {
    const start = this.#at;
    this.#bytes[start] = token;
    this.#at = start + 1;
    let index = 0;
    for (const key in value) {
      const prediction = predictions[index];
      if (key !== keys[index] || prediction === undefined) {
        index = -1;
        break;
      }
      if (!this.#writeValue(value[key], depth + 1, prediction)) return 'no';
      index += 1;
    }
    if (index === keys.length) return 'whole';
    this.#at = start;
    return 'other';
  }

  #array(items: readonly unknown[], depth: number, prediction: Prediction): boolean {
    const { length } = items;
    if (length > arrayItemsMax) return false;
    if (length < 0x10) {
      this.#bytes[this.#at++] = 0x90 | length;
    } else {
      this.#bytes[this.#at] = 0xdc;
      this.#view.setUint16(this.#at + 1, length);
      this.#at += 3;
    }
    for (let index = 0; index < length; index += 1) {
      const item = items[index];
      if ((item === undefined && !(index in items)) || !this.#writeValue(item, depth + 1, prediction)) return false;
    }
    // A getter may have changed the array after its length was written.
    return items.length === length;
  }
}

/** A defined record. `token` is the byte that refers to it. `predictions` has one entry for each key. */
interface KnownRecord {
  readonly token: number;
  readonly keys: readonly string[];
  readonly predictions: readonly Prediction[];
}

/** The prediction state of one position in a value: a key of a record, or the items of an array under that key. */
interface Prediction {
  /** The record of the last object at this position. */
  record: KnownRecord | undefined;
  /** True once objects with different records have appeared at this position. */
  isMixed: boolean;
}

type Fields = Readonly<Record<string, unknown>>;

/** Token of the lane's first record. Smaller tokens are numbers. */
const firstRecordToken = 0x40;
/** Maximum length of a string whose length fits into its token. */
const shortStringMax = 31;
/** Maximum encoded size of a number or a short string. */
const smallValueBytes = 40;
const characterBytesMax = 4;
const arrayItemsMax = 0xffff;
/** Number of consecutive failures after which the fast path is only tried occasionally. */
const failuresMax = 64;

function findRecord(records: readonly KnownRecord[], value: object): KnownRecord | undefined {
  for (const record of records) if (hasKeys(value, record.keys)) return record;
  return undefined;
}

function hasKeys(value: object, keys: readonly string[]): boolean {
  let index = 0;
  for (const key in value) {
    if (key !== keys[index]) return false;
    index += 1;
  }
  return index === keys.length;
}
