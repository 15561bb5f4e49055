import { newTarget, type RecordTarget } from './record-writer.ts';

/**
 * A pool of batch buffers. All logs of a data directory share it, so an idle log holds no buffer. Sizes are powers of
 * two, and buffers above `bytesMax` are not pooled.
 */
export class TargetPool {
  readonly bytesMax: number;
  readonly #pooledBytesMax: number;
  readonly #free = new Map<number, RecordTarget[]>();
  #pooledBytes = 0;

  constructor(bytesMax = 0x4_0000, pooledBytesMax = 0x80_0000) {
    this.bytesMax = bytesMax;
    this.#pooledBytesMax = pooledBytesMax;
  }

  /** Returns a buffer of at least `bytes`. It is not zeroed. */
  take(bytes: number): RecordTarget {
    if (bytes > this.bytesMax) return newTarget(bytes);
    const size = Math.max(smallestBytes, 2 ** Math.ceil(Math.log2(bytes)));
    const target = this.#free.get(size)?.pop();
    if (target === undefined) return newTarget(size);
    this.#pooledBytes -= size;
    return target;
  }

  /** Returns a buffer to the pool. The caller MUST NOT use it afterwards. */
  release(target: RecordTarget): void {
    const size = target.bytes.length;
    const hasPooledSize = size <= this.bytesMax && size >= smallestBytes && Number.isInteger(Math.log2(size));
    if (!hasPooledSize || this.#pooledBytes + size > this.#pooledBytesMax) return;
    const free = this.#free.get(size);
    if (free === undefined) this.#free.set(size, [target]);
    else free.push(target);
    this.#pooledBytes += size;
  }
}

const smallestBytes = 1024;
