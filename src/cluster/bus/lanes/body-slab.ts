import { ByteWriter, retainedBytesMax } from '../../../base/bytes.ts';

/**
 * A slab allocator for encoded events that wait for another node's acknowledgement. `EventEncoder` writes into it, and
 * each *lane* (the send queue for a peer) that takes an event adds a *hold*, or reference, to its chunk. Many events
 * share one chunk, because a separate allocation per event costs more than encoding it. Written bytes never change
 * while their chunk is held.
 *
 * One unacknowledged event retains its whole chunk, so chunks are small and lanes count whole chunks against their
 * limits. The chunk size adapts to the size of the events, so that several fit and a chunk rarely has to grow, which
 * copies it.
 */
export class BodySlab {
  readonly #free = new FreeChunks();
  /** The chunk that still has space for events, unless it is lent out. */
  #current: OpenChunk | undefined;
  #chunkBytes = chunkMinBytes;
  /** The expected size of the next event: the largest recent one, decreasing over time. */
  #expectedBytes = expectedMinBytes;

  /** Lends a chunk, to which the caller appends. A nested call gets a different chunk. */
  borrow(): OpenChunk {
    const current = this.#current;
    this.#current = undefined;
    return current ?? this.#open();
  }

  /**
   * Takes a chunk back after an event of `eventBytes` was written. Returns the chunk that contains the event, with a
   * hold for the caller. A chunk that is not returned because of an exception is simply replaced.
   */
  giveBack(open: OpenChunk, eventBytes: number): BodyChunk {
    const { writer } = open;
    if (writer.buffer !== open.chunk.bytes) this.#rewrapGrownBuffer(open);
    const { chunk } = open;
    chunk.hold();
    // A buffer above `retainedBytesMax` (1 MiB) has grown for one very large event. Do not adapt the chunk size to it:
    // each following event, however short, would get a huge chunk, which would quickly use up the byte limit of its
    // lane. Do not release the slab's own hold either: the connection sends such a chunk without copying it, so it must
    // never be reused.
    if (writer.buffer.length > retainedBytesMax) return chunk;
    if (eventBytes + headBytes > this.#expectedBytes) this.#setExpectedSize(eventBytes + headBytes);
    if (writer.buffer.length - writer.length >= this.#expectedBytes) this.#current = open;
    else this.#close(chunk, eventBytes);
    return chunk;
  }

  #open(): OpenChunk {
    const chunk = this.#free.take(this.#chunkBytes);
    return { chunk, writer: new ByteWriter(chunk.bytes) };
  }

  /**
   * The writer has replaced its buffer with a larger one, which becomes a new chunk. Earlier events keep the old chunk.
   * If they shared the new one, they would retain more memory than their lanes have counted for them.
   */
  #rewrapGrownBuffer(open: OpenChunk): void {
    open.chunk.release();
    open.chunk = new BodyChunk(this.#free, open.writer.buffer);
    open.chunk.hold();
  }

  /** Closes a chunk to further events, and lowers the expected size. `eventBytes` is the size of its last event. */
  #close(chunk: BodyChunk, eventBytes: number): void {
    chunk.release();
    if (this.#expectedBytes <= expectedMinBytes) return;
    // While the expected size exceeds `chunkMaxBytes`, a chunk is just large enough for one such event, and so is
    // closed after a few short ones. A slow decay would waste many large chunks, so the old estimate is dropped
    // immediately.
    const decayedBytes = this.#expectedBytes > chunkMaxBytes ? 0 : this.#expectedBytes * decayFactor;
    this.#setExpectedSize(Math.max(expectedMinBytes, eventBytes + headBytes, decayedBytes));
  }

  #setExpectedSize(expectedBytes: number): void {
    // `giveBack` returns early for chunks above `retainedBytesMax`, before it could lower the expected size. Without
    // this cap, a larger size would therefore stay forever.
    const cappedBytes = Math.min(expectedBytes, retainedBytesMax);
    this.#expectedBytes = cappedBytes;
    const targetBytes = Math.max(
      cappedBytes,
      Math.min(chunkMaxBytes, Math.max(chunkMinBytes, cappedBytes * eventsPerChunkMin)),
    );
    this.#chunkBytes = Math.ceil(targetBytes / stepBytes) * stepBytes;
  }
}

/** A chunk to which events can be appended. Only the slab uses `chunk`. */
export interface OpenChunk {
  chunk: BodyChunk;
  readonly writer: ByteWriter;
}

/**
 * Reference-counted memory for several events. It is reused after its last holder has released it. A missed release
 * only costs a new allocation.
 */
export class BodyChunk {
  readonly bytes: Uint8Array;
  readonly #free: FreeChunks;
  #holders = 0;

  constructor(free: FreeChunks, bytes: Uint8Array) {
    this.bytes = bytes;
    this.#free = free;
  }

  /** Adds a reference. Call this only on a chunk that is still held. */
  hold(): void {
    this.#holders += 1;
  }

  /** Ends one `hold`. The caller MUST NOT read its events afterwards. */
  release(): void {
    this.#holders -= 1;
    if (this.#holders === 0) this.#free.give(this);
  }
}

/**
 * A pool of chunks that nobody holds. Allocating each chunk anew would make V8 run full collections many times a
 * second. The pool is weakly referenced, so an idle node frees it at its next full collection.
 */
class FreeChunks {
  #lists: WeakRef<FreeLists> | undefined;

  /** Returns a chunk with a hold for the caller. It may still contain the bytes of earlier events. */
  take(capacityBytes: number): BodyChunk {
    const lists = this.#lists?.deref();
    const pooled = lists?.bySize.get(capacityBytes)?.pop();
    if (lists !== undefined && pooled !== undefined) lists.bytes -= capacityBytes;
    const chunk = pooled ?? new BodyChunk(this, new Uint8Array(capacityBytes));
    chunk.hold();
    return chunk;
  }

  give(chunk: BodyChunk): void {
    const { length } = chunk.bytes;
    if (length > chunkMaxBytes || length % stepBytes !== 0) return;
    let lists = this.#lists?.deref();
    if (lists === undefined) {
      lists = { bytes: 0, bySize: new Map() };
      this.#lists = new WeakRef(lists);
    }
    // At the limit, discard all chunks, because they may have sizes that are no longer needed. The lists are emptied in
    // place: a `WeakRef` keeps its target alive until the end of the turn, so replaced lists could not be freed before
    // then.
    if (lists.bytes + length > freeBytesMax) {
      lists.bySize.clear();
      lists.bytes = 0;
    }
    lists.bytes += length;
    const list = lists.bySize.get(length);
    if (list === undefined) lists.bySize.set(length, [chunk]);
    else list.push(chunk);
  }
}

interface FreeLists {
  bytes: number;
  readonly bySize: Map<number, BodyChunk[]>;
}

/** Minimum chunk size, enough for about eighty device events. A lane that holds one of them retains the whole chunk. */
const chunkMinBytes = 8192;
const chunkMaxBytes = 65_536;
/** Chunk sizes are multiples of this, so that there are few sizes and a free chunk usually fits. */
const stepBytes = 4096;
/** Size limit of the pool. It equals the default limit on the unacknowledged bytes of one lane. */
const freeBytesMax = 8_388_608;
/** Number of events that should fit into a chunk, as long as it stays below `chunkMaxBytes`. */
const eventsPerChunkMin = 8;

/** Minimum expected event size; most events fit into it. A chunk with less free space is closed. */
const expectedMinBytes = 512;
/** Upper bound for the header that precedes the value of an encoded event. */
const headBytes = 64;
/** Factor by which the expected event size decays with each closed chunk. */
const decayFactor = 0.75;
