import { ClusterError } from '../../../../base/errors.ts';
import { sliceToText } from '../../../../base/text.ts';

/** A variable-length integer. It is a `bigint` only if a number cannot hold it. */
export type WireInteger = number | bigint;

/**
 * Reads the fields of one Protocol Buffers message by field number, without copying its bytes. Throws `protocol` if the
 * bytes are malformed.
 */
export class WireMessage {
  /** Encoded size in bytes. */
  readonly size: number;
  /**
   * Index of the fields, with two numbers for each: its key (field number and wire type) and the offset of its value.
   * Values are decoded on demand.
   */
  readonly #fields: number[] = [];
  readonly #bytes: Uint8Array;
  #offset: number;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.size = end - start;
    this.#bytes = bytes;
    this.#offset = start;
    while (this.#offset < end) {
      const key = this.#readNumber();
      if (this.#fields.push(key, this.#offset) > 2 * fieldsMax) throw tooManyError();
      // The low three bits of a key are the wire type. Skip the value, which is decoded only on demand.
      if ((key & 7) === wireTypes.integer) this.#readNumber();
      else this.#offset = this.#readEnd(key & 7);
    }
    if (this.#offset > end) throw malformedError();
  }

  integer(field: number): WireInteger | undefined {
    return this.#seek(field, wireTypes.integer) ? this.#readInteger() : undefined;
  }

  bytes(field: number, wireType: number = wireTypes.bytes): Uint8Array | undefined {
    if (!this.#seek(field, wireType)) return undefined;
    const end = this.#readEnd(wireType);
    return this.#bytes.subarray(this.#offset, end);
  }

  string(field: number): string | undefined {
    return this.#seek(field, wireTypes.bytes) ? this.#readString() : undefined;
  }

  message(field: number): WireMessage | undefined {
    return this.#seek(field, wireTypes.bytes) ? this.#readMessage() : undefined;
  }

  messages(field: number): Iterable<WireMessage> {
    return this.#readEach(field * 8 + wireTypes.bytes, () => this.#readMessage());
  }

  strings(field: number): Iterable<string> {
    return this.#readEach(field * 8 + wireTypes.bytes, () => this.#readString());
  }

  /** A repeated field of numbers below 128, packed or not. */
  smallNumbers(field: number): ArrayLike<number> {
    return this.bytes(field) ?? [...this.#readEach(field * 8 + wireTypes.integer, () => this.#readNumber())];
  }

  *#readEach<T>(key: number, read: () => T): Iterable<T> {
    for (let index = 0; index < this.#fields.length; index += 2) {
      if (this.#fields[index] !== key) continue;
      this.#offset = this.#fields[index + 1] ?? 0;
      yield read();
    }
  }

  /** Moves the read position to the last value of a field. Returns false if the message does not have the field. */
  #seek(field: number, wireType: number): boolean {
    const fields = this.#fields;
    const key = field * 8 + wireType;
    for (let index = fields.length - 2; index >= 0; index -= 2) {
      if (fields[index] !== key) continue;
      this.#offset = fields[index + 1] ?? 0;
      return true;
    }
    return false;
  }

  #readString(): string {
    const end = this.#readEnd(wireTypes.bytes);
    return sliceToText(this.#bytes, this.#offset, end);
  }

  #readMessage(): WireMessage {
    const end = this.#readEnd(wireTypes.bytes);
    return new WireMessage(this.#bytes, this.#offset, end);
  }

  /**
   * Moves the read position past the length prefix, if there is one, and returns the offset at which the value ends.
   */
  #readEnd(wireType: number): number {
    const length = wireType === wireTypes.bytes ? this.#readNumber() : fixedLengths[wireType];
    if (length === undefined) throw malformedError();
    return this.#offset + length;
  }

  #readInteger(): WireInteger {
    const start = this.#offset;
    const value = this.#readNumber();
    if (value <= Number.MAX_SAFE_INTEGER) return value;
    return this.#bytes.subarray(start, this.#offset).reduceRight((sum, one) => (sum << 7n) | BigInt(one & 0x7f), 0n);
  }

  /** Reads a varint. Values above 2^53 are rounded. */
  #readNumber(): number {
    let value = 0;
    for (let count = 0, factor = 1; count < 10; count += 1, factor *= 128) {
      const byte = this.#bytes[this.#offset++];
      if (byte === undefined) break;
      if (byte < 0x80) return count === 0 ? byte : value + byte * factor;
      value += (byte & 0x7f) * factor;
    }
    throw malformedError();
  }
}

/** Wire types of Protocol Buffers. */
export const wireTypes = { integer: 0, double: 1, bytes: 2, float: 5 } as const;

/** Creates the error for a payload that exceeds `fieldsMax`. */
export function tooManyError(): ClusterError {
  return new ClusterError('too-large', `it has more than ${fieldsMax} metrics, rows or items`);
}

/** Maximum number of fields in a message, and of items in an array. */
export const fieldsMax = 50_000;
/** The sizes of the fixed-length wire types: double and float. */
const fixedLengths: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

/** Creates the error for a malformed payload. */
export function malformedError(): ClusterError {
  return new ClusterError('protocol', 'it is not a Sparkplug B payload');
}

/** Encodes a field with a non-negative integer, or with length-prefixed bytes. */
export function writeField(field: number, value: bigint | ArrayLike<number>): number[] {
  if (typeof value === 'bigint') return [...writeInteger(field * 8), ...writeInteger(value)];
  return [...writeInteger(field * 8 + 2), ...writeInteger(value.length), ...Array.from(value)];
}

/** Encodes a field with a floating-point number of 4 or 8 bytes. */
export function writeFloat(field: number, value: number, length: 4 | 8): number[] {
  const view = new DataView(new ArrayBuffer(length));
  if (length === 4) view.setFloat32(0, value, true);
  else view.setFloat64(0, value, true);
  return [...writeInteger(field * 8 + (length === 4 ? 5 : 1)), ...new Uint8Array(view.buffer)];
}

function writeInteger(value: bigint | number): number[] {
  const bytes = [];
  let rest = BigInt(value);
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return [...bytes, Number(rest)];
}
