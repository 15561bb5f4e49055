import { lentBytesMax } from '../../io/codec/api.js';
import { ByteBlock, sharedBytesMax } from './byte-block.js';

/** Maximum memory of the unused buffers. Above it, the whole pool is left to the garbage collector. */
const spareBytesMax = 2_097_152;
/** Approximate heap size of one `Uint8Array` object. */
const viewBytes = 100;

/** A pool of buffers for copies of outgoing bytes. Allocating for each call costs much more than the copying. */
export class InputCopies {
  readonly #block = new ByteBlock();
  /** Unused buffers by capacity. */
  readonly #spare = new Map<number, Uint8Array[]>();
  /**
   * Cache of the last used list of `#spare`, for the capacity `#lastSpaceBytes`. Most programs send many inputs of one
   * length.
   */
  #last: Uint8Array[] = [];
  #lastSpaceBytes = -1;
  #spareBytes = 0;

  copy(bytes: Uint8Array): Uint8Array {
    const { length } = bytes;
    // Not `slice`, which does not copy a Buffer.
    if (length > lentBytesMax) return new Uint8Array(bytes);
    const copy = this.#take(length);
    copy.set(bytes);
    return copy;
  }

  /** Returns a result of `copy` to the pool, at most once. Nothing may read it afterwards. */
  release(copy: Uint8Array): void {
    if (copy.length > lentBytesMax) return;
    if (this.#spareBytes > spareBytesMax) {
      this.#spare.clear();
      this.#lastSpaceBytes = -1;
      this.#spareBytes = 0;
    }
    const spaceBytes = toSpaceBytes(copy.length);
    this.#listOf(spaceBytes).push(copy);
    this.#spareBytes += spaceBytes + viewBytes;
  }

  #take(length: number): Uint8Array {
    const spaceBytes = toSpaceBytes(length);
    const spare = this.#listOf(spaceBytes).pop();
    if (spare !== undefined) {
      this.#spareBytes -= spaceBytes + viewBytes;
      return spare.length === length ? spare : new Uint8Array(spare.buffer, 0, length);
    }
    if (length > sharedBytesMax) return new Uint8Array(new ArrayBuffer(spaceBytes), 0, length);
    return this.#block.view(this.#block.reserve(length), length);
  }

  #listOf(spaceBytes: number): Uint8Array[] {
    if (spaceBytes === this.#lastSpaceBytes) return this.#last;
    let list = this.#spare.get(spaceBytes);
    if (list === undefined) this.#spare.set(spaceBytes, (list = []));
    this.#lastSpaceBytes = spaceBytes;
    return (this.#last = list);
  }
}

/**
 * The capacity class for a length. A short buffer is reused only for the same length, because a new view costs as much
 * as a new copy.
 */
function toSpaceBytes(length: number): number {
  return length <= sharedBytesMax ? length : Math.ceil(length / sharedBytesMax) * sharedBytesMax;
}
