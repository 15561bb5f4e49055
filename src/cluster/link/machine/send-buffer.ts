import { emptyBytes } from '../../../base/bytes.js';

/**
 * Collects the bytes to send. Frames are encoded directly into a slab. Its bytes are written to the connection at the end of each turn of the
 * event loop, and earlier when there is enough for the peer to start with. Long payloads are written by reference between two parts of a
 * slab.
 *
 * The connection may use the written bytes until its `bufferedBytes` is 0 again. So a slab goes back to the pool at once if the operating
 * system took everything; otherwise it waits in `#lent`. An idle connection has none, because a node may have hundreds of them.
 */
export class SendBuffer {
  readonly #target: ByteTarget;
  readonly #pool: SlabPool;
  #lent: Uint8Array[] = [];
  #handedBytes = 0;
  #start = 0;
  #at = 0;
  /** The current slab; empty while nothing waits. `reserve` changes it, so read it after that call. */
  slab: Uint8Array = emptyBytes;

  constructor(target: ByteTarget, pool: SlabPool) {
    this.#target = target;
    this.#pool = pool;
  }

  /** Length of a slab. */
  get slabBytes(): number {
    return this.#pool.slabBytes;
  }

  /** Count of all bytes encoded so far, written or not. */
  get encodedBytes(): number {
    return this.#handedBytes + this.#at - this.#start;
  }

  /** Count of all bytes written to the connection so far. */
  get handedBytes(): number {
    return this.#handedBytes;
  }

  /** Bytes that the operating system has not taken. */
  get waitingBytes(): number {
    return this.#target.bufferedBytes + this.#at - this.#start;
  }

  get isEmpty(): boolean {
    return this.#at === this.#start;
  }

  /**
   * Returns an offset in `slab` with space for `byteCount`, which MUST be above 0. The caller MUST fill all of it. Callers limit the length;
   * if one does not, it gets a slab of its own instead of an exception.
   */
  reserve(byteCount: number): number {
    if (this.#at - this.#start >= flushBytes && this.#isFlushedBefore(byteCount)) this.flush();
    if (this.#at + byteCount > this.slab.length) this.#makeSpace(byteCount);
    const at = this.#at;
    if (at === this.#start) this.#pool.buffersWaiting += 1;
    this.#at = at + byteCount;
    return at;
  }

  /** Writes what is encoded, then `bytes` by reference. */
  pass(bytes: Uint8Array): void {
    this.flush();
    this.#handedBytes += bytes.length;
    this.#target.write(bytes);
  }

  /** Writes what is encoded to the connection. */
  flush(): void {
    if (this.#at === this.#start) return;
    const bytes = this.slab.subarray(this.#start, this.#at);
    this.#handedBytes += bytes.length;
    this.#start = this.#at;
    this.#pool.buffersWaiting -= 1;
    this.#target.write(bytes);
    if (this.#target.bufferedBytes === 0) this.drained();
  }

  /** The connection's `bufferedBytes` is 0 again: slabs can be reused. */
  drained(): void {
    for (const slab of this.#lent) this.#pool.give(slab);
    if (this.#lent.length > 0) this.#lent = [];
    if (this.#at !== this.#start) return;
    this.#pool.give(this.slab);
    this.slab = emptyBytes;
    this.#start = 0;
    this.#at = 0;
  }

  /** Drops what is not written. The connection may still use the slabs, so none goes back to the pool. */
  clear(): void {
    this.#lent = [];
    if (this.#at !== this.#start) this.#pool.buffersWaiting -= 1;
    this.#at = this.#start;
  }

  /** Says whether the waiting bytes, at least `flushBytes`, are written before another frame of this length. */
  #isFlushedBefore(byteCount: number): boolean {
    if (this.#pool.buffersWaiting > fewBuffers) return false;
    return byteCount < shortFrameBytes ? this.#at - this.#start >= shortFlushBytes : byteCount < largeFrameBytes;
  }

  #makeSpace(byteCount: number): void {
    this.flush();
    if (this.#start === 0 && byteCount <= this.slab.length) return;
    if (this.slab.length > 0) this.#lent.push(this.slab);
    this.slab = byteCount <= this.#pool.slabBytes ? this.#pool.take() : new Uint8Array(byteCount);
    this.#start = 0;
    this.#at = 0;
  }
}

/**
 * This many bytes are written in the middle of a turn, so that the peer starts to read while this side still encodes. For each byte, a
 * write of this size costs no more than a larger one.
 */
const flushBytes = 16_384;

/**
 * The same for short frames. They are mostly calls, and this many keep the peer busy for longer than a wake-up takes. Smaller writes would
 * wake it more often, which costs a quarter of the processor time with a thousand calls in flight.
 */
const shortFlushBytes = 32_000;
const shortFrameBytes = 4096;

/**
 * With more waiting buffers than this, each one fills its whole slab first: their peers are busy already, and each additional write would
 * wake one of them once more.
 */
const fewBuffers = 4;

/** Frames of at least this length fill a slab before it is written: one write for each would cost more than everything else. */
const largeFrameBytes = 12_288;

/** Takes the bytes; a `Connection` is one. */
export interface ByteTarget {
  readonly bufferedBytes: number;
  write(bytes: Uint8Array): void;
}

/** Shared by the buffers of all links of a process: up to `spareMax` unused slabs, and the number of buffers with waiting bytes. */
export class SlabPool {
  readonly slabBytes: number;
  /** Buffers with bytes that are not written. */
  buffersWaiting = 0;
  readonly #spareMax: number;
  readonly #spare: Uint8Array[] = [];

  constructor(slabBytes = 65_536, spareMax = 64) {
    this.slabBytes = slabBytes;
    this.#spareMax = spareMax;
  }

  take(): Uint8Array {
    return this.#spare.pop() ?? new Uint8Array(this.slabBytes);
  }

  /** Takes a slab back. Ignores one of another length. */
  give(slab: Uint8Array): void {
    if (slab.length === this.slabBytes && this.#spare.length < this.#spareMax) this.#spare.push(slab);
  }
}
