import type { Clock } from '../../base/clock.js';
import type { Compressor } from '../../io/codec/compressor.js';

/** Shorter chunks are sent as they are. */
const packedBytesMin = 512;
/** A packed chunk must be this much shorter, or the work does not pay. */
const shareMax = 0.9;
/** Chunks that are sent as they are after one that was not worth it. */
const restChunks = 16;
/** Above this rate the way to the hub is faster than packing. */
const fastBytesPerMs = 16 * 1024;

/** Decides which chunks are packed: those that get shorter, on a way that is slower than packing. */
export class Packer {
  readonly #compressor: Compressor;
  readonly #clock: Clock;
  #rest = 0;
  /** Bytes per millisecond that the hub has stored lately. */
  #rate = 0;
  #lastMs: number;

  constructor(compressor: Compressor, clock: Clock) {
    this.#compressor = compressor;
    this.#clock = clock;
    this.#lastMs = clock.now();
  }

  /** The way was empty until now. */
  begin(): void {
    this.#lastMs = this.#clock.now();
  }

  /** The hub has stored these bytes of those that were sent. */
  stored(bytes: number): void {
    const nowMs = this.#clock.now();
    const rate = bytes / Math.max(0.1, nowMs - this.#lastMs);
    this.#lastMs = nowMs;
    this.#rate = this.#rate === 0 ? rate : this.#rate * 0.8 + rate * 0.2;
  }

  async pack(chunk: Uint8Array): Promise<{ readonly chunk: Uint8Array; readonly packed?: string }> {
    if (chunk.length < packedBytesMin || this.#rate > fastBytesPerMs) return { chunk };
    if (this.#rest > 0) {
      this.#rest -= 1;
      return { chunk };
    }
    const packed = await this.#compressor.pack(chunk);
    if (packed.length <= chunk.length * shareMax) return { chunk: packed, packed: this.#compressor.name };
    this.#rest = restChunks;
    return { chunk };
  }
}
