import { emptyBytes } from '../../core/bytes.js';
import { isBytes } from '../../core/data.js';
import { ClusterError } from '../../core/errors.js';
import type { PayloadView } from '../../core/payload-view.js';
import type { Codec } from '../../io/codec/api.js';
import { LinkCodec } from './link-values.js';

/**
 * The codec of methods with `raw`: bytes as they are. It copies in both directions. A link sends long payloads later, and a retry
 * sends the input again, while the program may use its buffer for something else; received bytes change after the call.
 *
 * Short copies share blocks of memory: a `Uint8Array` of its own above 64 bytes is allocated outside of the heap, which takes 1.2 us
 * instead of 0.13 us, and more work of the garbage collector. So a program that keeps one short value keeps 8 KiB in memory.
 */
export function createRawCodec(): Codec {
  return new RawCodec();
}

/** Decodes the data of a payload. Bytes that nothing else uses are not copied. */
export function decodeData(codec: Codec, payload: PayloadView): unknown {
  if (codec instanceof LinkCodec) return codec.decodeRange(payload.bytes, payload.dataStart, payload.dataEnd);
  if (!(codec instanceof RawCodec)) return codec.decode(payload.data());
  return payload.isOwned ? payload.data() : codec.copyOf(payload);
}

/**
 * Encodes a value for sending it once and at once. Links copy short payloads before they return, so that bytes of a program need no other
 * copy.
 */
export function encodeToSend(codec: Codec, value: unknown): Uint8Array {
  const isShort = codec instanceof RawCodec && value instanceof Uint8Array && value.length <= sharedBytesMax;
  return isShort ? value : codec.encode(value);
}

class RawCodec implements Codec {
  readonly name = 'application/octet-stream';
  readonly #sent = new Block();
  readonly #received = new Block();
  /** Where the last copy came from: the view and its chunk. */
  #view: PayloadView | undefined;
  #chunkNumber = 0;
  /** The part of that chunk that is in the block, and the offset in the block of byte 0 of the chunk. */
  #copiedStart = 0;
  #copiedEnd = 0;
  #shift = 0;

  encode(value: unknown): Uint8Array {
    if (isBytes(value)) return this.#copy(this.#sent, value);
    if (value === undefined) return emptyBytes;
    throw new ClusterError('invalid-value', 'a raw method takes and returns a Uint8Array');
  }

  decode(bytes: Uint8Array): Uint8Array {
    this.#view = undefined;
    return this.#copy(this.#received, bytes);
  }

  /**
   * A copy of the data. The second value from one chunk copies the rest of the chunk too, as far as the block has space: the values behind it
   * are usually for this codec as well, and then need no copy of their own.
   */
  copyOf(payload: PayloadView): Uint8Array {
    const { bytes, dataStart: start, dataEnd: end } = payload;
    if (end - start > sharedBytesMax) return bytes.slice(start, end);
    const block = this.#received;
    if (bytes !== payload.chunk) {
      this.#view = undefined;
      return block.view(block.add(bytes, start, end, end), end - start);
    }
    const isSame = payload === this.#view && payload.chunkNumber === this.#chunkNumber;
    if (isSame && start >= this.#copiedStart && end <= this.#copiedEnd) {
      return block.view(this.#shift + start, end - start);
    }
    this.#view = payload;
    this.#chunkNumber = payload.chunkNumber;
    const at = block.add(bytes, start, end, isSame ? bytes.length : end);
    this.#copiedStart = start;
    this.#copiedEnd = start + block.used - at;
    this.#shift = at - start;
    return block.view(at, end - start);
  }

  #copy(block: Block, bytes: Uint8Array): Uint8Array {
    const { length } = bytes;
    // Not `slice`: that of a Buffer is no copy.
    return length > sharedBytesMax ? new Uint8Array(bytes) : block.view(block.add(bytes, 0, length, length), length);
  }
}

/** Memory for several copies. */
class Block {
  #bytes = emptyBytes;
  #buffer: ArrayBufferLike = emptyBytes.buffer;
  used = 0;

  /** Copies the bytes from `start` to `end`, and on to `wanted` while there is space. Returns their offset in the block. */
  add(source: Uint8Array, start: number, end: number, wanted: number): number {
    if (this.used + end - start > blockBytes || this.#bytes.length === 0) {
      this.#bytes = new Uint8Array(blockBytes);
      this.#buffer = this.#bytes.buffer;
      this.used = 0;
    }
    const at = this.used;
    const copiedEnd = Math.min(wanted, start + blockBytes - at);
    // A view that is constructed takes 30 ns, `subarray` more.
    this.#bytes.set(new Uint8Array(source.buffer, source.byteOffset + start, copiedEnd - start), at);
    this.used = at + copiedEnd - start;
    return at;
  }

  view(at: number, length: number): Uint8Array {
    return new Uint8Array(this.#buffer, at, length);
  }
}

const blockBytes = 8192;
/** Longer values get memory of their own, so that a block holds several values and little of it is wasted. */
const sharedBytesMax = 1024;
