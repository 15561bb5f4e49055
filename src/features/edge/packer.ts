import type { Clock } from '../../base/clock.ts';
import type { Compressor } from '../../io/codec/compressor.ts';

/** Chunks below this size are sent uncompressed. */
const packedBytesMin = 512;
/** Maximum ratio of compressed to original size at which compression is worth it. */
const ratioMax = 0.9;
/** Number of chunks that are sent uncompressed after one that did not compress well. */
const skippedChunks = 16;
/** Throughput above which the network to the hub is faster than compression. */
const fastBytesPerMs = 16 * 1024;

/**
 * Compresses the chunks of stream records that an edge sends to its hub. It does so only while they compress well, and
 * the network is slower than the compressor.
 */
export class ChunkCompressor {
  readonly #compressor: Compressor;
  readonly #clock: Clock;
  #chunksToSkip = 0;
  /** Moving average of the bytes per millisecond that the hub has stored. */
  #bytesPerMs = 0;
  #lastSampleMs: number;

  constructor(compressor: Compressor, clock: Clock) {
    this.#compressor = compressor;
    this.#clock = clock;
    this.#lastSampleMs = clock.now();
  }

  /** Called when sending resumes on an idle channel, so that idle time does not lower the measured rate. */
  restartMeasurement(): void {
    this.#lastSampleMs = this.#clock.now();
  }

  /** Called when the hub has stored this many of the bytes that were sent. */
  recordStored(bytes: number): void {
    const nowMs = this.#clock.now();
    const rate = bytes / Math.max(0.1, nowMs - this.#lastSampleMs);
    this.#lastSampleMs = nowMs;
    this.#bytesPerMs = this.#bytesPerMs === 0 ? rate : this.#bytesPerMs * 0.8 + rate * 0.2;
  }

  /** Returns the bytes to send. `packed` is the name of the compressor, and is absent if they are uncompressed. */
  async pack(chunk: Uint8Array): Promise<{ readonly chunk: Uint8Array; readonly packed?: string }> {
    if (chunk.length < packedBytesMin || this.#bytesPerMs > fastBytesPerMs) return { chunk };
    if (this.#chunksToSkip > 0) {
      this.#chunksToSkip -= 1;
      return { chunk };
    }
    const packed = await this.#compressor.pack(chunk);
    if (packed.length <= chunk.length * ratioMax) return { chunk: packed, packed: this.#compressor.name };
    this.#chunksToSkip = skippedChunks;
    return { chunk };
  }
}
