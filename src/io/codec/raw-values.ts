/**
 * A fast path of the built-in MessagePack codec for values that are just a byte array, called *raw* values. An encoded
 * value begins with a form byte, which is always `plainByte` here. The MessagePack type byte (the token) follows it.
 */
import type { ByteWriter } from '../../base/bytes.ts';
import { gcTrigger } from './gc-trigger.ts';
import { plainByte } from './msgpack-forms.ts';

/**
 * Whether a value is just a byte array. Such values are written and read here without msgpackr, which saves a copy on
 * each side. The format is still msgpackr's, so every decoder reads it: `bin` for a Buffer, and an extension for a
 * plain `Uint8Array`.
 */
export function isByteArray(value: unknown): value is Uint8Array {
  if (!(value instanceof Uint8Array)) return false;
  // A subclass may have more state than its bytes, so leave it to the general path.
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === bytesPrototype || prototype === bufferPrototype;
}

/**
 * Writes a byte array as a value: the form byte, the token and length, the extension type unless it is a Buffer, and
 * the bytes.
 */
export function writeByteArray(value: Uint8Array, writer: ByteWriter): void {
  const isBuffer = value instanceof Buffer;
  const token = isBuffer ? bin8 : ext8;
  const length = isBuffer ? value.length : value.length + 1;
  writer.u8(plainByte);
  if (length < 0x100) {
    writer.u8(token);
    writer.u8(length);
  } else if (length < 0x1_0000) {
    writer.u8(token + 1);
    writer.u16(length);
  } else {
    writer.u8(token + 2);
    writer.u32(length);
  }
  if (!isBuffer) writer.u16(plainBytesType);
  writer.bytes(value);
}

/** Whether a received value in the plain form begins like a Buffer. */
export function looksLikeBuffer(bytes: Uint8Array, start: number, end: number): boolean {
  const token = end - start < 3 ? 0 : (bytes[start + 1] ?? 0);
  return token >= bin8 && token < ext8;
}

/** Whether a received value in the plain form begins like a Buffer or a plain `Uint8Array`. */
export function looksLikeByteArray(bytes: Uint8Array, start: number, end: number): boolean {
  const token = bytes[start + 1] ?? 0;
  if (token < ext8 || token > ext32) return looksLikeBuffer(bytes, start, end);
  const at = start + 2 + (1 << (token - ext8));
  return at + 2 <= end && (bytes[at] ?? 0) * 256 + (bytes[at + 1] ?? 0) === plainBytesType;
}

/**
 * Decodes received values that are just bytes, by copying them. Copies of up to a few KiB share a block of memory,
 * because a separate `Uint8Array` takes ten times as long to allocate and collect. A program that retains one value
 * therefore retains its whole block, and one that transfers its buffer to another thread also transfers the
 * neighbouring values. `BusEvent.value` documents this for users.
 */
export class RawReader {
  readonly #small = new BlockAllocator(smallBlockBytes);
  readonly #large = new BlockAllocator(largeBlockBytes);

  /** Reads a value that `looksLikeByteArray` has accepted. Returns `undefined` if its length field is wrong. */
  read(bytes: Uint8Array, start: number, end: number): Uint8Array | undefined {
    const token = bytes[start + 1] ?? 0;
    const isBuffer = token < ext8;
    const lengthEnd = start + 2 + (1 << (token - (isBuffer ? bin8 : ext8)));
    const from = isBuffer ? lengthEnd : lengthEnd + 2;
    if (from > end) return undefined;
    let length = 0;
    for (let at = start + 2; at < lengthEnd; at += 1) length = length * 256 + (bytes[at] ?? 0);
    if (!isBuffer) length -= 1;
    if (length !== end - from) return undefined;
    gcTrigger.count(length);
    if (length > largeBlockBytes / copiesPerBlockMin) {
      const copy = new Uint8Array(bytes.subarray(from, end));
      return isBuffer ? Buffer.from(copy.buffer) : copy;
    }
    const blocks = length > smallBlockBytes / copiesPerBlockMin ? this.#large : this.#small;
    return blocks.copy(bytes, from, length, isBuffer);
  }
}

/** A bump allocator that places several copies in one block of memory. */
class BlockAllocator {
  readonly #blockBytes: number;
  #block = new Uint8Array(0);
  #memory: ArrayBufferLike = this.#block.buffer;
  #used = 0;
  /** The source of the last copy. Its buffer is cached in `#sourceMemory`, because reading `.buffer` takes 29 ns. */
  #source: Uint8Array = this.#block;
  #sourceMemory: ArrayBufferLike = this.#memory;

  constructor(blockBytes: number) {
    this.#blockBytes = blockBytes;
  }

  copy(bytes: Uint8Array, from: number, length: number, isBuffer: boolean): Uint8Array {
    if (this.#used + length > this.#block.length) {
      this.#block = new Uint8Array(this.#blockBytes);
      this.#memory = this.#block.buffer;
      this.#used = 0;
    }
    if (bytes !== this.#source) {
      this.#source = bytes;
      this.#sourceMemory = bytes.buffer;
    }
    const at = this.#used;
    this.#used = at + length;
    this.#block.set(new Uint8Array(this.#sourceMemory, bytes.byteOffset + from, length), at);
    return isBuffer ? Buffer.from(this.#memory, at, length) : new Uint8Array(this.#memory, at, length);
  }
}

/**
 * MessagePack type bytes. After `bin8` and `ext8` come the variants with a length field of two and of four bytes, so
 * the size of that field is `1 << (token - bin8)` or `1 << (token - ext8)`.
 */
const bin8 = 0xc4;
const ext8 = 0xc7;
const ext32 = 0xc9;
/**
 * The extension type of typed arrays (0x74), and the first payload byte (0x01), which means `Uint8Array` and counts
 * towards the length.
 */
const plainBytesType = 0x74_01;

const bytesPrototype = Uint8Array.prototype;
const bufferPrototype = Buffer.prototype;

const smallBlockBytes = 8192;
const largeBlockBytes = 16_384;
/** Minimum number of copies that fit into one block. */
const copiesPerBlockMin = 4;
