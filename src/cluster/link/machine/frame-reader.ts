import { emptyBytes } from '../../../base/bytes.ts';
import { readU24 } from './frame.ts';

/**
 * Splits the received bytes of a connection into RSocket frames, each of which begins with a 3-byte length. A frame
 * that lies entirely within one chunk is not copied. A frame that spans chunks is copied: a small one into a reused
 * buffer, a very large one into a buffer of its exact size. The length is checked before anything is allocated.
 */
export class FrameReader {
  /** Largest frame that is accepted. The owner raises it once the peer is authenticated. */
  frameMaxBytes: number;
  /** The reused buffer for incomplete frames. */
  #scratch: Uint8Array = emptyBytes;
  /** The buffer of the current incomplete frame: `#scratch`, or one of its own for a very large frame. */
  #partial: Uint8Array = emptyBytes;
  /** Received bytes of the incomplete frame, including its length field. */
  #partialBytes = 0;
  #heldChunks: Uint8Array[] = [];
  #heldBytes = 0;
  #state: 'reading' | 'held' | 'stopped' = 'reading';

  constructor(frameMaxBytes: number) {
    this.frameMaxBytes = frameMaxBytes;
  }

  /** Reads a chunk. The bytes that `out` gets are valid only during the call. */
  read(chunk: Uint8Array, out: FrameTarget): void {
    if (this.#state === 'reading') {
      // From the inside out: finish the incomplete frame, read the whole frames, and buffer the remainder.
      this.#bufferRest(chunk, this.#readWhole(chunk, this.#finishPartial(chunk, out), out), out);
    } else if (this.#state === 'held') this.#hold(chunk, out);
  }

  /** Stops reporting frames until `release`. Bytes that arrive meanwhile are copied, up to `frameMaxBytes`. */
  hold(): void {
    if (this.#state === 'reading') this.#state = 'held';
  }

  /** Resumes with the bytes that arrived since `hold`. */
  release(out: FrameTarget): void {
    if (this.#state !== 'held') return;
    this.#state = 'reading';
    const held = this.#heldChunks;
    this.#heldChunks = [];
    this.#heldBytes = 0;
    for (const chunk of held) this.read(chunk, out);
  }

  /** Ignores all further bytes. */
  stop(): void {
    this.#state = 'stopped';
    this.#heldChunks = [];
    this.#partial = emptyBytes;
    this.#scratch = emptyBytes;
  }

  /** Reads the frames that lie entirely within the chunk. Returns the offset after the last one. */
  #readWhole(chunk: Uint8Array, start: number, out: FrameTarget): number {
    const end = chunk.length;
    let at = start;
    while (end - at >= 3 && this.#state === 'reading') {
      const length = readU24(chunk, at);
      const next = at + 3 + length;
      if (next > end) break;
      if (length > this.frameMaxBytes) {
        this.#stopOversized(length, out);
        break;
      }
      at = next;
      out.onFrame(chunk, next - length, next);
    }
    return at;
  }

  /** Completes the frame that began in an earlier chunk. Returns the offset after it. */
  #finishPartial(chunk: Uint8Array, out: FrameTarget): number {
    if (this.#partialBytes === 0) return 0;
    let at = 0;
    while (this.#partialBytes < 3 && at < chunk.length) this.#partial[this.#partialBytes++] = chunk[at++] ?? 0;
    if (this.#partialBytes < 3) return at;
    const length = readU24(this.#partial, 0);
    if (!this.#ensureCapacity(length, out)) return at;
    const part = Math.min(length + 3 - this.#partialBytes, chunk.length - at);
    this.#partial.set(at === 0 && part === chunk.length ? chunk : chunk.subarray(at, at + part), this.#partialBytes);
    this.#partialBytes += part;
    if (this.#partialBytes === length + 3) {
      const whole = this.#partial;
      this.#partial = emptyBytes;
      this.#partialBytes = 0;
      out.onFrame(whole, 3, length + 3);
    }
    return at + part;
  }

  /** Buffers the incomplete frame at the end of the chunk. */
  #bufferRest(chunk: Uint8Array, at: number, out: FrameTarget): void {
    if (at >= chunk.length) return;
    const rest = chunk.subarray(at);
    if (this.#state === 'held') {
      this.#hold(rest, out);
      return;
    }
    if (this.#state === 'stopped') return;
    this.#useScratchAsPartial(scratchBytes);
    if (rest.length >= 3 && !this.#ensureCapacity(readU24(rest, 0), out)) return;
    this.#partial.set(rest, 0);
    this.#partialBytes = rest.length;
  }

  /** Grows `#partial` for a frame of `length`. Returns false, and stops the reader, if the frame is too large. */
  #ensureCapacity(length: number, out: FrameTarget): boolean {
    if (length > this.frameMaxBytes) {
      this.#stopOversized(length, out);
      return false;
    }
    if (this.#partial.length >= length + 3) return true;
    const needed = length + 3;
    const grown = new Uint8Array(needed > scratchMaxBytes ? needed : Math.min(scratchMaxBytes, needed * 2));
    grown.set(this.#partial.subarray(0, this.#partialBytes));
    this.#partial = grown;
    if (needed <= scratchMaxBytes) this.#scratch = grown;
    return true;
  }

  #useScratchAsPartial(byteCount: number): void {
    if (this.#scratch.length === 0) this.#scratch = new Uint8Array(byteCount);
    this.#partial = this.#scratch;
  }

  #hold(chunk: Uint8Array, out: FrameTarget): void {
    this.#heldBytes += chunk.length;
    if (this.#heldBytes > this.frameMaxBytes) {
      this.#stopOversized(this.#heldBytes, out);
      return;
    }
    this.#heldChunks.push(chunk.slice());
  }

  #stopOversized(length: number, out: FrameTarget): void {
    this.stop();
    out.onOversize(length);
  }
}

/** Receives the frames of a reader. The methods MUST NOT throw. */
export interface FrameTarget {
  /** One frame without its length field. The bytes are valid only during the call. */
  onFrame(bytes: Uint8Array, start: number, end: number): void;
  /** A frame, or the bytes that arrived since `hold`, exceed the limit. The reader has stopped. */
  onOversize(length: number): void;
}

/**
 * Initial and maximum size of the buffer that is reused for incomplete frames. The maximum fits a fragment of 64 KiB.
 */
const scratchBytes = 4096;
const scratchMaxBytes = 67_584;
