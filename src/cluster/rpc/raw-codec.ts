import { emptyBytes } from '../../base/bytes.ts';
import { isBytes } from '../../base/data.ts';
import { ClusterError } from '../../base/errors.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import type { Codec } from '../../io/codec/api.ts';
import { gcTrigger } from '../../io/codec/gc-trigger.ts';
import { ByteBlock, sharedBytesMax } from './byte-block.ts';
import { InputCopies } from './input-copies.ts';
import { LinkCodec } from './link-values.ts';

/**
 * Creates the codec of `raw` methods, which passes bytes through. It copies in both directions. Outgoing bytes are
 * copied because the program may reuse its buffer before a link or a retry sends them. Incoming bytes are copied
 * because the receive buffer is overwritten.
 *
 * Short copies share blocks of memory, so a program that retains one short value retains 8 KiB.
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

/** Says whether a codec would only copy a value. */
export function isRawValue(codec: Codec, value: unknown): value is Uint8Array {
  return codec instanceof RawCodec && value instanceof Uint8Array;
}

/** Returns a result of `encode` to its codec's pool, at most once. Nothing may read it afterwards. */
export function releaseData(codec: Codec, data: Uint8Array): void {
  if (codec instanceof RawCodec) codec.sendBuffers.release(data);
  else if (codec instanceof LinkCodec) codec.release(data);
}

class RawCodec implements Codec {
  readonly name = 'application/octet-stream';
  readonly sendBuffers = new InputCopies();
  readonly #receiveBlock = new ByteBlock();
  /**
   * The payload view that the last copy came from. A connection reuses its view for all payloads, so with
   * `#chunkNumber` it identifies a chunk: the bytes of one read from the connection, which usually contain many
   * payloads.
   */
  #lastPayloadView: PayloadView | undefined;
  #chunkNumber = 0;
  /** Start of the range of that chunk that has been copied into the block, up to `#copiedEnd`. */
  #copiedStart = 0;
  #copiedEnd = 0;
  /** Offset to add to a position in the chunk to get its position in the block. */
  #blockOffset = 0;

  encode(value: unknown): Uint8Array {
    if (isBytes(value)) return this.sendBuffers.copy(value);
    if (value === undefined) return emptyBytes;
    throw new ClusterError('invalid-value', 'a raw method takes and returns a Uint8Array');
  }

  decode(bytes: Uint8Array): Uint8Array {
    this.#lastPayloadView = undefined;
    const { length } = bytes;
    // Not `slice`, which does not copy a Buffer.
    if (length > sharedBytesMax) return new Uint8Array(bytes);
    return this.#receiveBlock.view(this.#receiveBlock.add(bytes, 0, length, length), length);
  }

  /**
   * Copies the data of a payload. For the second value from one chunk, the rest of the chunk is copied too, as far as
   * the block has space. The following values are usually for this codec as well, and then need no copy of their own.
   */
  copyOf(payload: PayloadView): Uint8Array {
    const { bytes, dataStart: start, dataEnd: end } = payload;
    if (end - start > sharedBytesMax) {
      // Report the allocation, so that a garbage collection can be triggered when many large buffers have piled up.
      gcTrigger.count(end - start);
      return bytes.slice(start, end);
    }
    const block = this.#receiveBlock;
    // The payload does not lie in the current chunk, so there is nothing to copy ahead.
    if (bytes !== payload.chunk) {
      this.#lastPayloadView = undefined;
      return block.view(block.add(bytes, start, end, end), end - start);
    }
    const isSameChunk = payload === this.#lastPayloadView && payload.chunkNumber === this.#chunkNumber;
    if (isSameChunk && start >= this.#copiedStart && end <= this.#copiedEnd) {
      return block.view(this.#blockOffset + start, end - start);
    }
    this.#lastPayloadView = payload;
    this.#chunkNumber = payload.chunkNumber;
    const at = block.add(bytes, start, end, isSameChunk ? bytes.length : end);
    this.#copiedStart = start;
    this.#copiedEnd = start + block.used - at;
    this.#blockOffset = at - start;
    return block.view(at, end - start);
  }
}
