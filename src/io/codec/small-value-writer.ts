import { plainByte } from './msgpack-forms.ts';

const bytesMax = 2048;
const depthMax = 8;
const stringLengthMax = 255;
/** Returned in place of an offset if this writer cannot encode the value. */
const unsupported = -1;

/**
 * Fast path for encoding the typical events that a stream records: small plain objects with numbers, booleans and short
 * ASCII strings. The output is that of the MessagePack codec, which traverses a value three times and allocates a
 * buffer for it. This writer validates and writes in one pass, into a reused buffer.
 */
export class SmallValueWriter {
  readonly #bytes = new Uint8Array(bytesMax);
  readonly #view = new DataView(this.#bytes.buffer);
  /** Cached views of the start of `#bytes`, one for each result length so far. */
  readonly #results = new Map<number, Uint8Array>();
  #isWriting = false;

  /**
   * Encodes a value. The result is valid until the next call. Returns `undefined` if the value needs the full codec,
   * which also reports any error.
   */
  write(value: unknown): Uint8Array | undefined {
    // A getter of the value may publish another event, and so call this method while the buffer is in use.
    if (this.#isWriting) return undefined;
    const end = this.#tryValue(value);
    if (end === unsupported) return undefined;
    let result = this.#results.get(end);
    if (result === undefined) this.#results.set(end, (result = this.#bytes.subarray(0, end)));
    return result;
  }

  #tryValue(value: unknown): number {
    this.#isWriting = true;
    // The first byte names the encoding: plain MessagePack.
    this.#bytes[0] = plainByte;
    try {
      return this.#value(value, 1, 0);
    } catch {
      // A getter threw. The codec reads it again, and names it in its error.
      return unsupported;
    } finally {
      this.#isWriting = false;
    }
  }

  /** Writes a value at `at`, and returns its end offset or `unsupported`. The largest number takes 9 bytes. */
  #value(value: unknown, at: number, depth: number): number {
    if (at + 9 > bytesMax) return unsupported;
    if (typeof value === 'number') return this.#number(value, at);
    if (typeof value === 'string') return this.#string(value, at);
    if (typeof value === 'boolean' || value === null) {
      this.#bytes[at] = value === null ? 0xc0 : 0xc2 + Number(value);
      return at + 1;
    }
    return depth < depthMax && isRecord(value) ? this.#fields(value, at, depth + 1) : unsupported;
  }

  #fields(fields: Readonly<Record<string, unknown>>, start: number, depth: number): number {
    // Leave room for a map16 header, which is written once the number of fields is known.
    let at = start + 3;
    let count = 0;
    for (const key in fields) {
      // The full codec treats objects with these fields specially.
      if (key === '__proto__' || key === 'constructor' || key === 'hasOwnProperty') return unsupported;
      if (!Object.prototype.hasOwnProperty.call(fields, key)) return unsupported;
      at = this.#string(key, at);
      if (at !== unsupported) at = this.#value(fields[key], at, depth);
      if (at === unsupported) return unsupported;
      count += 1;
    }
    this.#bytes[start] = 0xde;
    this.#view.setUint16(start + 1, count);
    return at;
  }

  #string(text: string, start: number): number {
    const { length } = text;
    if (length > stringLengthMax || start + 2 + length > bytesMax) return unsupported;
    const bytes = this.#bytes;
    let at = start;
    if (length >= 0x20) bytes[at++] = 0xd9;
    bytes[at++] = length < 0x20 ? 0xa0 + length : length;
    let combinedBits = 0;
    for (let index = 0; index < length; index += 1) {
      const code = text.charCodeAt(index);
      bytes[at + index] = code;
      combinedBits |= code;
    }
    return combinedBits < 0x80 ? at + length : unsupported;
  }

  #number(number: number, at: number): number {
    const view = this.#view;
    const isUnsigned = number >>> 0 === number;
    // Only a float can hold -0.
    if (number === 0 ? 1 / number < 0 : !isUnsigned && number >> 0 !== number) {
      view.setUint8(at, 0xcb);
      view.setFloat64(at + 1, number);
      return at + 9;
    }
    if (number >= -0x20 && number < 0x80) {
      view.setInt8(at, number);
      return at + 1;
    }
    // 0, 1 or 2, for one, two or four bytes.
    const size = Number(number >= 0x100 || number < -0x80) + Number(number >= 0x1_0000 || number < -0x8000);
    view.setUint8(at, (isUnsigned ? 0xcc : 0xd0) + size);
    // Write the significant bytes first. The next value overwrites the surplus ones.
    view.setInt32(at + 1, number << (32 - (8 << size)));
    return at + 1 + (1 << size);
  }
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
