import { ByteWriter, keptBytesMax } from '../../../base/bytes.js';

/**
 * Memory for encoded events that wait for their acknowledgement. Many events share a chunk, because separate memory for
 * each event costs more than encoding it. Written bytes do not change while somebody holds their chunk.
 * Chunks are therefore small, and lanes count whole chunks. The chunk size follows the size of the events, so that
 * several fit and few have to grow, which would copy the chunk.
 */
export class BodySlab {
  readonly #free = new FreeChunks();
  #spare: OpenChunk | undefined;
  #chunkBytes = chunkMinBytes;
  /** The expected size of the next event: the largest recent one, decreasing over time. */
  #capacityBytes = capacityMinBytes;

  /** Lends a chunk; new bytes go behind the old ones. A nested call gets another chunk. */
  take(): OpenChunk {
    const spare = this.#spare;
    this.#spare = undefined;
    return spare ?? this.#open();
  }

  /**
   * Takes a chunk back after an event of `eventBytes`. Returns the chunk that has the event; the caller holds it.
   * A chunk that an exception kept back is simply replaced.
   */
  give(open: OpenChunk, eventBytes: number): BodyChunk {
    const { writer } = open;
    if (writer.buffer !== open.chunk.bytes) this.#move(open);
    const { chunk } = open;
    chunk.hold();
    // Each of the next events would get a chunk of this size, however short it is, and a lane would have space for only one of them.
    // A link sends such a chunk by reference, so it is never released.
    if (writer.buffer.length > keptBytesMax) return chunk;
    if (eventBytes + headBytes > this.#capacityBytes) this.#fit(eventBytes + headBytes);
    if (writer.buffer.length - writer.length >= this.#capacityBytes) this.#spare = open;
    else this.#close(chunk, eventBytes);
    return chunk;
  }

  #open(): OpenChunk {
    const chunk = this.#free.take(this.#chunkBytes);
    return { chunk, writer: new ByteWriter(chunk.bytes) };
  }

  /** Larger memory is another chunk. Otherwise the earlier events would keep memory that no lane counts. */
  #move(open: OpenChunk): void {
    open.chunk.release();
    open.chunk = new BodyChunk(this.#free, open.writer.buffer);
    open.chunk.hold();
  }

  /** The chunk takes no more events. Its last one had `eventBytes`. */
  #close(chunk: BodyChunk, eventBytes: number): void {
    chunk.release();
    if (this.#capacityBytes <= capacityMinBytes) return;
    // Above `chunkMaxBytes` a chunk closes after a few short events, so a slow decrease would waste many long chunks.
    const earlierBytes = this.#capacityBytes > chunkMaxBytes ? 0 : this.#capacityBytes * kept;
    this.#fit(Math.max(capacityMinBytes, eventBytes + headBytes, earlierBytes));
  }

  #fit(expectedBytes: number): void {
    // `give` learns nothing from a longer chunk, so that size would stay for ever.
    const capacityBytes = Math.min(expectedBytes, keptBytesMax);
    this.#capacityBytes = capacityBytes;
    const wanted = Math.max(capacityBytes, Math.min(chunkMaxBytes, Math.max(chunkMinBytes, capacityBytes * eventsMin)));
    this.#chunkBytes = Math.ceil(wanted / stepBytes) * stepBytes;
  }
}

/** A chunk that takes events. Only the slab uses `chunk`. */
export interface OpenChunk {
  chunk: BodyChunk;
  readonly writer: ByteWriter;
}

/** The memory of some events. It is written again after its last holder has released it. A missing release only costs new memory. */
export class BodyChunk {
  readonly bytes: Uint8Array;
  readonly #free: FreeChunks;
  #holders = 0;

  constructor(free: FreeChunks, bytes: Uint8Array) {
    this.bytes = bytes;
    this.#free = free;
  }

  /** Only somebody who got the chunk from a holder may call this. */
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
 * Chunks that nobody holds. New memory for each would make V8 collect the whole heap many times in a second.
 * They are weakly held, so that a node at rest loses them with its next full collection.
 */
class FreeChunks {
  #lists: WeakRef<FreeLists> | undefined;

  /** A chunk that the caller holds. It may have the bytes of earlier events. */
  take(capacityBytes: number): BodyChunk {
    const lists = this.#lists?.deref();
    const used = lists?.bySize.get(capacityBytes)?.pop();
    if (lists !== undefined && used !== undefined) lists.bytes -= capacityBytes;
    const chunk = used ?? new BodyChunk(this, new Uint8Array(capacityBytes));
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
    // At the limit all of them go, because they may have sizes that no event needs any more.
    // New lists would not free them, because a `WeakRef` keeps its target until the end of the turn.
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

/** About eighty device events. A lane that holds one of them keeps the whole chunk. */
const chunkMinBytes = 8192;
const chunkMaxBytes = 65_536;
/** Chunks have few different sizes, so that a free one usually fits. */
const stepBytes = 4096;
/** What the window of one lane holds by default. */
const freeBytesMax = 8_388_608;
/** Events that should fit into a chunk, as long as it stays below `chunkMaxBytes`. */
const eventsMin = 8;

/** Most events fit into this. A chunk with less free space takes no more events. */
const capacityMinBytes = 512;
/** Upper bound for the part of a record before its value. */
const headBytes = 64;
/** How much of the expected size remains after each full chunk. */
const kept = 0.75;
