import { ClusterError } from '../../../core/errors.js';

/** One field of a Protocol Buffers message: a variable-length integer, or the bytes of any other wire type. */
export type WireValue = bigint | Uint8Array;

/** The fields of one message, by number. It shares memory with its bytes. Throws `protocol` for damaged bytes. */
export class WireMessage {
  readonly #fields = new Map<number, WireValue[]>();
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    while (this.#at < bytes.length) {
      const tag = Number(this.#readInteger());
      const value = this.#readValue(tag & 7);
      const values = this.#fields.get(tag >>> 3);
      if (values === undefined) this.#fields.set(tag >>> 3, [value]);
      else values.push(value);
    }
  }

  all(field: number): readonly WireValue[] {
    return this.#fields.get(field) ?? [];
  }

  integer(field: number): bigint | undefined {
    const value = this.#fields.get(field)?.at(-1);
    return typeof value === 'bigint' ? value : undefined;
  }

  bytes(field: number): Uint8Array | undefined {
    const value = this.#fields.get(field)?.at(-1);
    return typeof value === 'bigint' ? undefined : value;
  }

  messages(field: number): readonly WireMessage[] {
    return this.all(field).flatMap((value) => (typeof value === 'bigint' ? [] : new WireMessage(value)));
  }

  #readValue(wireType: number): WireValue {
    if (wireType === 0) return this.#readInteger();
    const length = wireType === 2 ? Number(this.#readInteger()) : fixedLengths[wireType];
    if (length === undefined || length > this.#bytes.length - this.#at) throw damaged();
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  #readInteger(): bigint {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = this.#bytes[this.#at++];
      if (byte === undefined) break;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw damaged();
  }
}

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
