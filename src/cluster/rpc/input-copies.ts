import { lentBytesMax } from '../../io/codec/api.ts';
import { ByteBlock, sharedBytesMax } from './byte-block.ts';

/** Maximum memory of the unused buffers. Above it, the whole pool is left to the garbage collector. */
const freeBytesMax = 2_097_152;
/** Approximate heap size of one `Uint8Array` object. */
const viewBytes = 100;

/**
 * A pool of buffers for copies of outgoing RPC payloads, which are needed when the original buffer may be reused before
 * they are sent. Allocating for each call costs much more than the copying. Copies up to `sharedBytesMax` are cut from
 * a shared block, and those longer than `lentBytesMax` are not pooled.
 */
export class InputCopies {
  readonly #block = new ByteBlock();
  /** Unused buffers by capacity. */
  readonly #freeByCapacity = new Map<number, Uint8Array[]>();
  /**
   * Cache of the last used list of `#freeByCapacity`, for the capacity `#lastCapacityBytes`. Most programs send many
   * inputs of one length.
   */
  #lastFreeList: Uint8Array[] = [];
  #lastCapacityBytes = -1;
  #freeBytes = 0;

  copy(bytes: Uint8Array): Uint8Array {
    const { length } = bytes;
    // Not `slice`, which does not copy a Buffer.
    if (length > lentBytesMax) return new Uint8Array(bytes);
    const copy = this.#acquire(length);
    copy.set(bytes);
    return copy;
  }

  /** Returns a result of `copy` to the pool, at most once. Nothing may read it afterwards. */
  release(copy: Uint8Array): void {
    if (copy.length > lentBytesMax) return;
    if (this.#freeBytes > freeBytesMax) {
      this.#freeByCapacity.clear();
      this.#lastCapacityBytes = -1;
      this.#freeBytes = 0;
    }
    const capacityBytes = toCapacityBytes(copy.length);
    this.#listOf(capacityBytes).push(copy);
    this.#freeBytes += capacityBytes + viewBytes;
  }

  #acquire(length: number): Uint8Array {
    const capacityBytes = toCapacityBytes(length);
    const spare = this.#listOf(capacityBytes).pop();
    if (spare !== undefined) {
      this.#freeBytes -= capacityBytes + viewBytes;
      return spare.length === length ? spare : new Uint8Array(spare.buffer, 0, length);
    }
    if (length > sharedBytesMax) return new Uint8Array(new ArrayBuffer(capacityBytes), 0, length);
    return this.#block.view(this.#block.reserve(length), length);
  }

  #listOf(capacityBytes: number): Uint8Array[] {
    if (capacityBytes === this.#lastCapacityBytes) return this.#lastFreeList;
    let list = this.#freeByCapacity.get(capacityBytes);
    if (list === undefined) this.#freeByCapacity.set(capacityBytes, (list = []));
    this.#lastCapacityBytes = capacityBytes;
    return (this.#lastFreeList = list);
  }
}

/**
 * The capacity class for a length. A short buffer is reused only for the same length, because a new view costs as much
 * as a new copy.
 */
function toCapacityBytes(length: number): number {
  return length <= sharedBytesMax ? length : Math.ceil(length / sharedBytesMax) * sharedBytesMax;
}
