import { ByteWriter, keptBytesMax } from '../../../core/bytes.js';

/**
 * Memory for encoded events that wait for their acknowledgement. Many events share a chunk, because separate memory for
 * each event costs more than encoding it. Written bytes never change, and a chunk lives as long as one of its events.
 * Chunks are therefore small, and lanes count whole chunks. The chunk size follows the size of the events, so that
 * several fit and few have to grow, which would copy the chunk.
 */
export class BodySlab {
  #spare: ByteWriter | undefined;
  #chunkBytes = chunkMinBytes;
  /** The expected size of the next event: the largest recent one, decreasing over time. */
  #roomBytes = roomMinBytes;

  /** Lends a writer; new bytes go behind the old ones. A nested call gets another writer. */
  take(): ByteWriter {
    const writer = this.#spare ?? new ByteWriter(this.#chunkBytes);
    this.#spare = undefined;
    return writer;
  }

  /** Takes a writer back after an event of `eventBytes`. A writer that an exception kept back is simply replaced. */
  give(writer: ByteWriter, eventBytes: number): void {
    // Each of the next events would get a chunk of this size, however short it is, and a lane would have room for only one of them.
    if (writer.buffer.length > keptBytesMax) return;
    if (eventBytes + headBytes > this.#roomBytes) this.#fit(eventBytes + headBytes);
    if (writer.buffer.length - writer.length >= this.#roomBytes) {
      this.#spare = writer;
    } else if (this.#roomBytes > roomMinBytes) {
      this.#fit(Math.max(roomMinBytes, eventBytes + headBytes, this.#roomBytes * kept));
    }
  }

  #fit(roomBytes: number): void {
    this.#roomBytes = roomBytes;
    this.#chunkBytes = Math.max(roomBytes, Math.min(chunkMaxBytes, Math.max(chunkMinBytes, roomBytes * eventsMin)));
  }
}

/** About eighty device events. A lane that holds one of them keeps the whole chunk. */
const chunkMinBytes = 8192;
const chunkMaxBytes = 65_536;
/** Events that should fit into a chunk, as long as it stays below `chunkMaxBytes`. */
const eventsMin = 8;

/** Most events fit into this. A chunk with less free space is not used again. */
const roomMinBytes = 512;
/** Upper bound for the part of a record before its value. */
const headBytes = 64;
/** How much of the expected size remains after each full chunk. */
const kept = 0.75;
