import { sliceToText, textInto } from './text.ts';

/**
 * Largest buffer that code may retain for reuse. Otherwise a connection that is idle for days after one large value
 * would hold that memory all the time.
 */
export const retainedBytesMax = 1_048_576;

/**
 * A byte buffer that grows, with big-endian writers. `reset` empties it and keeps the memory. `take` returns a copy;
 * `view` returns the memory itself, which the next write may change.
 */
export class ByteWriter {
  #bytes: Uint8Array;
  #length = 0;

  /** `memory` is the capacity in bytes, or an array that the writer overwrites from its start. */
  constructor(memory: number | Uint8Array = 256) {
    this.#bytes = typeof memory === 'number' ? new Uint8Array(memory) : memory;
  }

  get length(): number {
    return this.#length;
  }

  reset(): void {
    this.#length = 0;
  }

  u8(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#length++] = value;
  }

  u16(value: number): void {
    this.#reserve(2);
    this.#bytes[this.#length++] = value >>> 8;
    this.#bytes[this.#length++] = value;
  }

  u24(value: number): void {
    this.#reserve(3);
    this.#bytes[this.#length++] = value >>> 16;
    this.#bytes[this.#length++] = value >>> 8;
    this.#bytes[this.#length++] = value;
  }

  u32(value: number): void {
    this.#reserve(4);
    this.#bytes[this.#length++] = value >>> 24;
    this.#bytes[this.#length++] = value >>> 16;
    this.#bytes[this.#length++] = value >>> 8;
    this.#bytes[this.#length++] = value;
  }

  /** An integer up to 2^53 - 1 in eight bytes. */
  u64(value: number): void {
    this.u32(Math.floor(value / 0x1_0000_0000));
    this.u32(value >>> 0);
  }

  /**
   * Writes an integer from 0 to 2^53 - 1 as LEB128. Throws `RangeError` for any other number; for `Infinity` the
   * encoding loop would never end.
   */
  varint(value: number): void {
    if ((value & 0x7f) === value) this.u8(value);
    else this.#longVarint(value);
  }

  /** The multi-byte case. It is separate so that `varint` stays small enough for V8 to inline. */
  #longVarint(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) throwVarintRangeError(value);
    this.#reserve(8);
    let remaining = value;
    while (remaining >= 0x80) {
      this.#bytes[this.#length++] = (remaining % 0x80) | 0x80;
      remaining = Math.floor(remaining / 0x80);
    }
    this.#bytes[this.#length++] = remaining;
  }

  bytes(source: Uint8Array): void {
    this.#reserve(source.length);
    this.#bytes.set(source, this.#length);
    this.#length += source.length;
  }

  /** Varint length, then UTF-8. */
  text(value: string): void {
    // UTF-8 takes at most three bytes per UTF-16 unit. The length is known only afterwards, so the string is moved if
    // its length needs more than one byte.
    this.#reserve(value.length * 3 + 8);
    if (value.length <= 40 && this.#tryWriteAscii(value)) return;
    const lengthAt = this.#length;
    const written = textInto(value, this.#bytes.subarray(lengthAt + 1));
    if (written < 0x80) {
      this.#bytes[lengthAt] = written;
      this.#length = lengthAt + 1 + written;
      return;
    }
    const prefixBytes = written < 0x4000 ? 2 : written < 0x20_0000 ? 3 : 4;
    this.#bytes.copyWithin(lengthAt + prefixBytes, lengthAt + 1, lengthAt + 1 + written);
    this.varint(written);
    this.#length = lengthAt + prefixBytes + written;
  }

  /** Varint length, then the bytes. */
  block(source: Uint8Array): void {
    this.varint(source.length);
    this.bytes(source);
  }

  /**
   * For callers that write into `buffer` directly: reserves `maxBytes` and returns the offset to begin at. They MUST
   * call `close` with the end offset.
   */
  open(maxBytes: number): number {
    this.#reserve(maxBytes);
    return this.#length;
  }

  /** Sets the end of what was stored into `buffer`. */
  close(end: number): void {
    this.#length = end;
  }

  /** The memory itself. Growing replaces it, so read this field again after `open` and after each write. */
  get buffer(): Uint8Array {
    return this.#bytes;
  }

  /** Begins a block whose length is not known yet. Returns its start, for `endBlock`. */
  beginBlock(): number {
    this.#reserve(2);
    this.#length += 2;
    return this.#length;
  }

  /** Fills in the length of a block. Two bytes of LEB128 are reserved for it; a longer block is moved. */
  endBlock(start: number): void {
    const length = this.#length - start;
    if (length >= 0x4000) {
      this.#endLongBlock(start, length);
      return;
    }
    this.#bytes[start - 2] = (length & 0x7f) | 0x80;
    this.#bytes[start - 1] = length >>> 7;
  }

  #endLongBlock(start: number, length: number): void {
    const extraPrefixBytes = length < 0x20_0000 ? 1 : length < 0x1000_0000 ? 2 : 6;
    this.#reserve(extraPrefixBytes);
    this.#bytes.copyWithin(start + extraPrefixBytes, start, this.#length);
    this.#length = start - 2;
    this.varint(length);
    // The length may take fewer bytes than were reserved, so move the block directly behind it.
    if (this.#length < start + extraPrefixBytes) {
      this.#bytes.copyWithin(this.#length, start + extraPrefixBytes, start + extraPrefixBytes + length);
    }
    this.#length += length;
  }

  /** Copies a part of other bytes. */
  range(source: Uint8Array, start: number, end: number): void {
    this.#reserve(end - start);
    this.#bytes.set(start === 0 && end === source.length ? source : source.subarray(start, end), this.#length);
    this.#length += end - start;
  }

  /** Overwrites two bytes written before. */
  patchU16(at: number, value: number): void {
    this.#bytes[at] = value >>> 8;
    this.#bytes[at + 1] = value;
  }

  /** Returns what was written, without a copy; valid until the next write or reset. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Returns a copy of what was written. */
  take(): Uint8Array {
    return this.#bytes.slice(0, this.#length);
  }

  /** Returns what was written, without a copy, and begins again with new memory. */
  release(capacityBytes: number): Uint8Array {
    const bytes = this.view();
    this.#bytes = new Uint8Array(capacityBytes);
    this.#length = 0;
    return bytes;
  }

  /** Fast path for a short string, for which a loop beats the encoder. Returns false if the string is not ASCII. */
  #tryWriteAscii(value: string): boolean {
    const bytes = this.#bytes;
    let at = this.#length;
    bytes[at++] = value.length;
    for (let index = 0; index < value.length; index += 1) {
      const unit = value.charCodeAt(index);
      if (unit >= 0x80) return false;
      bytes[at++] = unit;
    }
    this.#length = at;
    return true;
  }

  #reserve(moreBytes: number): void {
    const needed = this.#length + moreBytes;
    if (needed > this.#bytes.length) this.#grow(needed);
  }

  /** Separate from `#reserve`, which V8 inlines into each write. */
  #grow(needed: number): void {
    const grown = new Uint8Array(Math.max(needed + spareBytes, this.#bytes.length * 2));
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }
}

/**
 * Extra capacity when growing. A few bytes follow most long values, and without space for them the writer would double
 * its memory and copy the value again.
 */
const spareBytes = 16;

function throwVarintRangeError(value: number): never {
  throw new RangeError(`${value} is not an integer from 0 to 2^53 - 1`);
}

/**
 * Reads what a `ByteWriter` wrote. The bytes may come from an unknown sender, so it never throws: a read beyond the end
 * returns zero or nothing and sets `ok` to false for good. A decoder reads a whole message and then checks `ok` once.
 */
export class ByteReader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;
  #ok = true;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = Math.min(end, bytes.length);
  }

  /** False after a read beyond the end, or of a malformed number. */
  get ok(): boolean {
    return this.#ok;
  }

  get remaining(): number {
    return this.#end - this.#at;
  }

  get offset(): number {
    return this.#at;
  }

  u8(): number {
    if (!this.#checkAvailable(1)) return 0;
    return this.#bytes[this.#at++] ?? 0;
  }

  u16(): number {
    if (!this.#checkAvailable(2)) return 0;
    return this.#readByteUnchecked() * 0x100 + this.#readByteUnchecked();
  }

  u24(): number {
    if (!this.#checkAvailable(3)) return 0;
    return this.#readByteUnchecked() * 0x1_0000 + this.#readByteUnchecked() * 0x100 + this.#readByteUnchecked();
  }

  u32(): number {
    if (!this.#checkAvailable(4)) return 0;
    return (
      this.#readByteUnchecked() * 0x100_0000 +
      this.#readByteUnchecked() * 0x1_0000 +
      this.#readByteUnchecked() * 0x100 +
      this.#readByteUnchecked()
    );
  }

  /** Reads an integer. One above 2^53 - 1 is malformed. */
  u64(): number {
    const high = this.u32();
    const low = this.u32();
    if (high > 0x1f_ffff) this.#ok = false;
    return this.#ok ? high * 0x1_0000_0000 + low : 0;
  }

  varint(): number {
    const first = this.u8();
    return first < 0x80 ? first : this.#longVarint(first);
  }

  /** The multi-byte case. It is separate so that `varint` stays small enough for V8 to inline. */
  #longVarint(first: number): number {
    let value = first & 0x7f;
    let scale = 0x80;
    for (let count = 1; count < 8; count += 1) {
      const byte = this.u8();
      if (!this.#ok) return 0;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) break;
        return value;
      }
      scale *= 0x80;
    }
    this.#ok = false;
    return 0;
  }

  skip(length: number): void {
    if (this.#checkAvailable(length)) this.#at += length;
  }

  /** Sets `ok` to false, for a caller that finds the content malformed. */
  fail(): void {
    this.#ok = false;
  }

  /** Returns the next bytes without a copy. */
  bytes(length: number): Uint8Array {
    if (!this.#checkAvailable(length)) return emptyBytes;
    const start = this.#at;
    this.#at += length;
    return this.#bytes.subarray(start, this.#at);
  }

  /** Reads a varint length and UTF-8. More than `maxBytes` is malformed. */
  text(maxBytes: number): string {
    const length = this.varint();
    if (length > maxBytes) this.#ok = false;
    if (!this.#checkAvailable(length)) return '';
    const start = this.#at;
    this.#at += length;
    return sliceToText(this.#bytes, start, this.#at);
  }

  /** Reads a varint length and returns the bytes without a copy. More than `maxBytes` is malformed. */
  block(maxBytes: number): Uint8Array {
    const length = this.varint();
    if (length > maxBytes) this.#ok = false;
    return this.bytes(length);
  }

  /** Returns all remaining bytes, without a copy. */
  rest(): Uint8Array {
    return this.bytes(this.remaining);
  }

  #readByteUnchecked(): number {
    return this.#bytes[this.#at++] ?? 0;
  }

  #checkAvailable(length: number): boolean {
    if (this.#ok && length <= this.#end - this.#at) return true;
    this.#ok = false;
    return false;
  }
}

/** A shared empty array. */
export const emptyBytes: Uint8Array = new Uint8Array(0);

/** True if two arrays have the same bytes. Not for secrets: the time depends on the content. */
export function sameBytes(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  for (let index = 0; index < left.length; index += 1) if (left[index] !== right[index]) return false;
  return true;
}
