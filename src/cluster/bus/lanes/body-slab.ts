import { ByteWriter, keptBytesMax } from '../../../core/bytes.js';

/**
 * Memory for encoded events that wait for their acknowledgement. Many events share a chunk, because separate memory for
 * each event costs more than encoding it. Written bytes do not change while somebody holds their chunk.
 * Chunks are therefore small, and lanes count whole chunks. The chunk size follows the size of the events, so that
 * several fit and few have to grow, which would copy the chunk.
 */
export class BodySlab {
  readonly #free = new FreeChunks();
  #spare: BodyChunk | undefined;
  #chunkBytes = chunkMinBytes;
  /** The expected size of the next event: the largest recent one, decreasing over time. */
  #roomBytes = roomMinBytes;

  /** Lends a chunk; new bytes go behind the old ones. A nested call gets another chunk. */
  take(): BodyChunk {
    const chunk = this.#spare ?? this.#free.take(this.#chunkBytes);
    this.#spare = undefined;
    return chunk;
  }

  /**
   * Takes a chunk back after an event of `eventBytes`. The caller MUST hold it before, for as long as it reads the event.
   * A chunk that an exception kept back is simply replaced.
   */
  give(chunk: BodyChunk, eventBytes: number): void {
    const { writer } = chunk;
    // Each of the next events would get a chunk of this size, however short it is, and a lane would have room for only one of them.
    if (writer.buffer.length > keptBytesMax) return;
    if (eventBytes + headBytes > this.#roomBytes) this.#fit(eventBytes + headBytes);
    if (writer.buffer.length - writer.length >= this.#roomBytes) {
      this.#spare = chunk;
      return;
    }
    chunk.release();
    if (this.#roomBytes > roomMinBytes) {
      this.#fit(Math.max(roomMinBytes, eventBytes + headBytes, this.#roomBytes * kept));
    }
  }

  #fit(roomBytes: number): void {
    this.#roomBytes = roomBytes;
    const wanted = Math.max(roomBytes, Math.min(chunkMaxBytes, Math.max(chunkMinBytes, roomBytes * eventsMin)));
    this.#chunkBytes = Math.ceil(wanted / stepBytes) * stepBytes;
  }
}

/** The memory of some events. It is written again after its last holder has released it. A missing release only costs new memory. */
export class BodyChunk {
  readonly writer: ByteWriter;
  readonly #free: FreeChunks;
  #holders = 0;

  constructor(free: FreeChunks, capacityBytes: number) {
    this.writer = new ByteWriter(capacityBytes);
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

  /** An empty chunk that the caller holds. */
  take(capacityBytes: number): BodyChunk {
    const lists = this.#lists?.deref();
    const used = lists?.bySize.get(capacityBytes)?.pop();
    if (lists !== undefined && used !== undefined) lists.bytes -= capacityBytes;
    const chunk = used ?? new BodyChunk(this, capacityBytes);
    chunk.hold();
    return chunk;
  }

  give(chunk: BodyChunk): void {
    const { length } = chunk.writer.buffer;
    if (length > chunkMaxBytes || length % stepBytes !== 0) return;
    let lists = this.#lists?.deref();
    // At the limit all of them go, because they may have sizes that no event needs any more.
    if (lists === undefined || lists.bytes + length > freeBytesMax) {
      lists = { bytes: 0, bySize: new Map() };
      this.#lists = new WeakRef(lists);
    }
    chunk.writer.reset();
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
const roomMinBytes = 512;
/** Upper bound for the part of a record before its value. */
const headBytes = 64;
/** How much of the expected size remains after each full chunk. */
const kept = 0.75;
