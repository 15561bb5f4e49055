import { type ByteWriter, emptyBytes, keptBytesMax } from '../../base/bytes.js';
import { dataDepthMax } from '../../base/data.js';
import { textInto } from '../../base/text.js';
import { sharedByte } from './msgpack-forms.js';
import { FastPathGate } from './fast-path-gate.js';

/**
 * Writes values in which all objects are records that the lane has defined, with the same bytes as msgpackr. It checks and writes in one
 * walk, while the general path first checks that the value is data, then finds each record key by key, and then copies the
 * result. It gives up on everything that is rare, values that are not data among them; the general path handles those.
 *
 * The record of an object is guessed: it is the one that the previous value had in the same place. After a wrong guess all are searched.
 */
export class RecordWriter {
  readonly #records: KnownRecord[] = [];
  readonly #root: Place = { record: undefined, isMixed: false };
  #writer: ByteWriter | undefined;
  #bytes: Uint8Array = emptyBytes;
  #view: DataView = new DataView(emptyBytes.buffer);
  #at = 0;
  readonly #gate = new FastPathGate(failuresMax);

  /** Adds the next record of the lane. `__proto__` MUST NOT be among its keys. */
  learn(keys: readonly string[]): void {
    const places = keys.map((): Place => ({ record: undefined, isMixed: false }));
    this.#records.push({ token: firstRecordToken + this.#records.length, keys, places });
  }

  /**
   * Writes a value behind its form byte at the end of `writer`. Returns false, with nothing written, when the value needs the general path.
   * MUST NOT be called from a getter of a value that is being written.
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
      isWritten = this.#value(value, 0, this.#root);
    } finally {
      this.#writer = undefined;
      writer.close(isWritten ? this.#at : start);
      if (this.#bytes.length > keptBytesMax) this.#look(emptyBytes);
    }
    if (isWritten) this.#gate.succeed();
    return isWritten;
  }

  #look(bytes: Uint8Array): void {
    if (bytes === this.#bytes) return;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  #reserve(moreBytes: number): void {
    const writer = this.#writer;
    if (writer === undefined) return;
    writer.close(this.#at);
    writer.open(moreBytes);
    this.#look(writer.buffer);
  }

  #value(value: unknown, depth: number, place: Place): boolean {
    if (this.#bytes.length - this.#at < smallValueBytes) this.#reserve(smallValueBytes);
    if (typeof value === 'string') this.#text(value);
    else if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'boolean') this.#bytes[this.#at++] = value ? 0xc3 : 0xc2;
    else if (value === null) this.#bytes[this.#at++] = 0xc0;
    else if (value === undefined) this.#undefined();
    else return typeof value === 'object' && this.#structure(value, depth, place);
    return true;
  }

  /** msgpackr writes `undefined` as an extension of type 0. */
  #undefined(): void {
    this.#bytes[this.#at++] = 0xd4;
    this.#bytes[this.#at++] = 0;
    this.#bytes[this.#at++] = 0;
  }

  #number(value: number): void {
    if (value >>> 0 === value) {
      this.#unsigned(value);
    } else if (value >> 0 === value) {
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

  #text(text: string): void {
    const { length } = text;
    if (length > shortTextMax) {
      this.#longText(text);
      return;
    }
    const bytes = this.#bytes;
    const start = this.#at + 1;
    let units = 0;
    for (let index = 0; index < length; index += 1) {
      const unit = text.charCodeAt(index);
      units |= unit;
      bytes[start + index] = unit;
    }
    if (units > 0x7f) {
      this.#longText(text);
      return;
    }
    bytes[start - 1] = 0xa0 | length;
    this.#at = start + length;
  }

  /** The length field is as wide as the longest result needs: readers accept every width. */
  #longText(text: string): void {
    const textMax = text.length * 3;
    const headBytes = textMax < 0x100 ? 2 : textMax < 0x1_0000 ? 3 : 5;
    const at = this.#at;
    const length = this.#putText(text, headBytes);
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
  }

  /** Returns the bytes of the text. Most texts take a third of the most, so the writer grows only for a text that needs it. */
  #putText(text: string, headBytes: number): number {
    const start = this.#at + headBytes;
    if (this.#bytes.length - start >= text.length + characterBytesMax) {
      const length = textInto(text, this.#bytes.subarray(start));
      // The encoder stops early only if the next character does not fit.
      if (this.#bytes.length - start - length >= characterBytesMax) return length;
    }
    this.#reserve(headBytes + text.length * 3);
    return textInto(text, this.#bytes.subarray(start));
  }

  #structure(value: object, depth: number, place: Place): boolean {
    if (depth >= dataDepthMax) return false;
    if (Array.isArray(value)) return this.#array(value, depth, place);
    if (Object.getPrototypeOf(value) !== Object.prototype) return false;
    const fields = value as Fields;
    const guess = place.record;
    if (guess !== undefined && !place.isMixed) {
      const fit = this.#fields(fields, guess, depth);
      if (fit !== 'other') return fit === 'whole';
      // From now on keys are compared before anything is written. Otherwise nested objects would be written many times.
      place.isMixed = true;
    }
    const record = guess !== undefined && hasKeys(value, guess.keys) ? guess : findRecord(this.#records, value);
    place.record = record;
    return record !== undefined && this.#fields(fields, record, depth) === 'whole';
  }

  /** `other`: the object has other keys and nothing is written. `no`: the value needs the general path. */
  #fields(value: Fields, { token, keys, places }: KnownRecord, depth: number): 'whole' | 'other' | 'no' {
    const start = this.#at;
    this.#bytes[start] = token;
    this.#at = start + 1;
    let index = 0;
    for (const key in value) {
      const place = places[index];
      if (key !== keys[index] || place === undefined) {
        index = -1;
        break;
      }
      if (!this.#value(value[key], depth + 1, place)) return 'no';
      index += 1;
    }
    if (index === keys.length) return 'whole';
    this.#at = start;
    return 'other';
  }

  #array(items: readonly unknown[], depth: number, place: Place): boolean {
    const { length } = items;
    if (length > arrayItemsMax) return false;
    if (length < 0x10) {
      this.#bytes[this.#at++] = 0x90 | length;
    } else {
      this.#bytes[this.#at] = 0xdc;
      this.#view.setUint16(this.#at + 1, length);
      this.#at += 3;
    }
    for (let index = 0; index < length; index += 1) if (!this.#value(items[index], depth + 1, place)) return false;
    // A getter may have changed the array after its length was written.
    return items.length === length;
  }
}

/** A record of the lane. */
interface KnownRecord {
  readonly token: number;
  readonly keys: readonly string[];
  readonly places: readonly Place[];
}

/** A place in a value: a key of a record, or the items of an array under it. */
interface Place {
  /** The record of the last object in this place. */
  record: KnownRecord | undefined;
  /** Objects with other records were in this place too. */
  isMixed: boolean;
}

type Fields = Readonly<Record<string, unknown>>;

/** First byte of an object with the lane's first record. Smaller bytes are numbers. */
const firstRecordToken = 0x40;
/** The longest text whose length fits into its first byte. */
const shortTextMax = 31;
/** The most bytes of a number or a short text. */
const smallValueBytes = 40;
const characterBytesMax = 4;
const arrayItemsMax = 0xffff;
/** Failures in a row before the fast path is tried only now and then. */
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
