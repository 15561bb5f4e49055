import { ClusterError } from '../../../core/errors.js';

/** One field of a Protocol Buffers message: a variable-length integer, or the bytes of any other wire type. */
export type WireValue = bigint | Uint8Array;

/** The fields of one message, by number. It shares memory with its bytes. Throws `protocol` for damaged bytes. */
export class WireMessage {
  readonly #numbers: number[] = [];
  readonly #values: WireValue[] = [];
  readonly #bytes: Uint8Array;
  #at = 0;
  /** A birth is read three times. */
  #last: { readonly field: number; readonly messages: readonly WireMessage[] } | undefined;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    while (this.#at < bytes.length) {
      const tag = Number(this.#readInteger());
      this.#values.push(this.#readValue(tag & 7));
      if (this.#numbers.push(tag >>> 3) > fieldsMax) {
        throw new ClusterError('too-large', `it has more than ${fieldsMax} metrics or rows`);
      }
    }
  }

  all(field: number): readonly WireValue[] {
    return this.#values.filter((_value, index) => this.#numbers[index] === field);
  }

  integer(field: number): bigint | undefined {
    const value = this.#find(field);
    return typeof value === 'bigint' ? value : undefined;
  }

  bytes(field: number): Uint8Array | undefined {
    const value = this.#find(field);
    return typeof value === 'bigint' ? undefined : value;
  }

  messages(field: number): readonly WireMessage[] {
    if (!this.#numbers.includes(field)) return [];
    if (this.#last?.field !== field) {
      const messages = this.all(field)
        .filter((value) => typeof value !== 'bigint')
        .map((bytes) => new WireMessage(bytes));
      this.#last = { field, messages };
    }
    return this.#last.messages;
  }

  #find(field: number): WireValue | undefined {
    for (let index = this.#numbers.length - 1; index >= 0; index -= 1) {
      if (this.#numbers[index] === field) return this.#values[index];
    }
    return undefined;
  }

  #readValue(wireType: number): WireValue {
    if (wireType === 0) return BigInt(this.#readInteger());
    const length = wireType === 2 ? Number(this.#readInteger()) : fixedLengths[wireType];
    if (length === undefined || length > this.#bytes.length - this.#at) throw damaged();
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  /** Up to seven bytes fit into a number, which is faster. */
  #readInteger(): number | bigint {
    const start = this.#at;
    let value = 0;
    for (let factor = 1; this.#at - start < 10; factor *= 128) {
      const byte = this.#bytes[this.#at++];
      if (byte === undefined) break;
      value += (byte & 0x7f) * factor;
      if (byte >= 0x80) continue;
      if (this.#at - start <= 7) return value;
      return this.#bytes.subarray(start, this.#at).reduceRight((sum, one) => (sum << 7n) | BigInt(one & 0x7f), 0n);
    }
    throw damaged();
  }
}

const fieldsMax = 50_000;
const fixedLengths: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

/** The error for bytes that do not follow the format. */
export function damaged(): ClusterError {
  return new ClusterError('protocol', 'it is no payload of Sparkplug B');
}

/** The bytes of a field with an integer that is not negative, or with bytes of any length. */
export function writeField(field: number, value: bigint | ArrayLike<number>): number[] {
  if (typeof value === 'bigint') return [...writeInteger(field * 8), ...writeInteger(value)];
  return [...writeInteger(field * 8 + 2), ...writeInteger(value.length), ...Array.from(value)];
}

/** The bytes of a field with a floating-point number of 4 or 8 bytes. */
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
