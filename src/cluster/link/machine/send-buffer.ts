import { emptyBytes } from '../../../base/bytes.ts';

/**
 * Collects the outgoing bytes of one RSocket connection, so that many frames share one socket write. Frames are encoded
 * directly into a slab (a pooled buffer). Its bytes are written to the connection at the end of each turn of the event
 * loop, and earlier when there is enough for the peer to start on. Large payloads are written by reference between two
 * parts of a slab.
 *
 * The connection may use the written bytes until its `bufferedBytes` is 0 again. So a slab returns to the pool
 * immediately only if the operating system took everything; otherwise it waits in `#slabsInUse`. An idle connection
 * holds no slab, because a node may have hundreds of connections.
 */
export class SendBuffer {
  readonly #target: ByteTarget;
  readonly #pool: SlabPool;
  #slabsInUse: Uint8Array[] = [];
  #writtenBytes = 0;
  /** Start of the unwritten bytes in `slab`. They end at `#end`. */
  #start = 0;
  #end = 0;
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
    return this.#writtenBytes + this.#end - this.#start;
  }

  /** Count of all bytes written to the connection so far. */
  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** Bytes that the operating system has not taken. */
  get waitingBytes(): number {
    return this.#target.bufferedBytes + this.#end - this.#start;
  }

  get isEmpty(): boolean {
    return this.#end === this.#start;
  }

  /**
   * Returns an offset in `slab` with space for `byteCount`, which MUST be above 0. The caller MUST fill all of it. A
   * `byteCount` above the slab size gets a buffer of its own rather than an exception.
   */
  reserve(byteCount: number): number {
    if (this.#end - this.#start >= flushBytes && this.#shouldFlushBefore(byteCount)) this.flush();
    if (this.#end + byteCount > this.slab.length) this.#makeSpace(byteCount);
    const at = this.#end;
    if (at === this.#start) this.#pool.buffersWaiting += 1;
    this.#end = at + byteCount;
    return at;
  }

  /** Writes what is encoded, then `bytes` by reference. */
  pass(bytes: Uint8Array): void {
    this.flush();
    this.#writtenBytes += bytes.length;
    this.#target.write(bytes);
  }

  /** Writes what is encoded to the connection. */
  flush(): void {
    if (this.#end === this.#start) return;
    const bytes = this.slab.subarray(this.#start, this.#end);
    this.#writtenBytes += bytes.length;
    this.#start = this.#end;
    this.#pool.buffersWaiting -= 1;
    this.#target.write(bytes);
    if (this.#target.bufferedBytes === 0) this.drained();
  }

  /** Like `flush`, unless so many buffers have unwritten bytes that a write within the turn gains nothing. */
  flushEarly(): void {
    if (this.#pool.buffersWaiting <= eagerBuffersMax) this.flush();
  }

  /** Returns slabs to the pool, after the connection's `bufferedBytes` has reached 0. */
  drained(): void {
    for (const slab of this.#slabsInUse) this.#pool.give(slab);
    if (this.#slabsInUse.length > 0) this.#slabsInUse = [];
    if (this.#end !== this.#start) return;
    this.#pool.give(this.slab);
    this.slab = emptyBytes;
    this.#start = 0;
    this.#end = 0;
  }

  /** Drops what is not written. The connection may still use the slabs, so none goes back to the pool. */
  clear(): void {
    this.#slabsInUse = [];
    if (this.#end !== this.#start) this.#pool.buffersWaiting -= 1;
    this.#end = this.#start;
  }

  /**
   * True if the unwritten bytes, which are at least `flushBytes`, should be written before a frame of this length is
   * added.
   */
  #shouldFlushBefore(byteCount: number): boolean {
    if (this.#pool.buffersWaiting > eagerBuffersMax) return false;
    return byteCount < shortFrameBytes ? this.#end - this.#start >= shortFlushBytes : byteCount < largeFrameBytes;
  }

  #makeSpace(byteCount: number): void {
    this.flush();
    if (this.#start === 0 && byteCount <= this.slab.length) return;
    if (this.slab.length > 0) this.#slabsInUse.push(this.slab);
    this.slab = byteCount <= this.#pool.slabBytes ? this.#pool.take() : new Uint8Array(byteCount);
    this.#start = 0;
    this.#end = 0;
  }
}

/**
 * Unwritten bytes that trigger a write in the middle of a turn, so that the peer starts to read while this side still
 * encodes. Per byte, a write of this size costs no more than a larger one.
 */
const flushBytes = 16_384;

/**
 * Replaces `flushBytes` for small frames, which are mostly calls. This many bytes of calls keep the peer busy for
 * longer than it takes to wake it. Smaller writes would wake it more often, which costs a quarter of the CPU time with
 * a thousand calls in flight.
 */
const shortFlushBytes = 32_000;
const shortFrameBytes = 4096;

/**
 * Number of buffers with unwritten bytes above which each fills its whole slab before writing. Their peers are already
 * busy, and each additional write would wake one of them again.
 */
const eagerBuffersMax = 4;

/**
 * Frames of at least this length fill a slab before it is written, because one write per frame would dominate the cost.
 */
const largeFrameBytes = 12_288;

/** The destination of the bytes, normally a `Connection`. */
export interface ByteTarget {
  readonly bufferedBytes: number;
  /** True if the peer probably cannot run at the same time as this process. */
  readonly sharesProcessor?: boolean;
  write(bytes: Uint8Array): void;
}

/**
 * State shared by the send buffers of all links: up to `spareMax` unused slabs, and the number of buffers with
 * unwritten bytes.
 */
export class SlabPool {
  readonly slabBytes: number;
  /** Number of send buffers with unwritten bytes. */
  buffersWaiting = 0;
  readonly #spareMax: number;
  readonly #freeSlabs: Uint8Array[] = [];

  constructor(slabBytes = 65_536, spareMax = 64) {
    this.slabBytes = slabBytes;
    this.#spareMax = spareMax;
  }

  take(): Uint8Array {
    return this.#freeSlabs.pop() ?? new Uint8Array(this.slabBytes);
  }

  /** Returns a slab to the pool. Ignores a buffer of another length. */
  give(slab: Uint8Array): void {
    if (slab.length === this.slabBytes && this.#freeSlabs.length < this.#spareMax) this.#freeSlabs.push(slab);
  }
}
