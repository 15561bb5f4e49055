import type { PayloadView } from '../../../base/payload-view.ts';
import { typePayload } from './frame.ts';
import type { SlabPool } from './send-buffer.ts';

/**
 * Reassembles one RSocket payload that arrives in fragments. All metadata comes before the data, so both are collected
 * in one list of chunks, and then copied into one buffer of their exact length. Each byte is thus copied twice, for any
 * number of fragments.
 *
 * Chunks grow with the received bytes, so that a peer cannot make this side allocate much more than it sent. The
 * largest chunks are *slabs*, fixed-size buffers from a pool. If the sender announced the total length, the final
 * buffer may be allocated early, and each further byte is copied only once.
 */
export class Assembly {
  readonly #pool: SlabPool;
  #chunks: Uint8Array[] = [];
  /** The final buffer, once it was allocated for the announced length. `#chunks` is then empty. */
  #finalBuffer: Uint8Array | undefined;
  /** Bytes used in the last chunk. */
  #lastChunkUsed = 0;
  #metadataBytes = 0;
  #length = 0;
  /** Flags of all fragments so far. */
  flags: number;
  /** The length that the sender announced; 0 if it did not. */
  announced = 0;
  /** The request type that the fragments belong to; PAYLOAD for an item. */
  type: number = typePayload;

  constructor(pool: SlabPool, flags: number) {
    this.#pool = pool;
    this.flags = flags;
  }

  get metadataBytes(): number {
    return this.#metadataBytes;
  }

  get length(): number {
    return this.#length;
  }

  /** Bytes that count as allocated. */
  get heldBytes(): number {
    return this.#finalBuffer?.length ?? this.#length;
  }

  /** Allocates the announced length. The caller has checked the limits. */
  allocateAnnounced(): void {
    if (this.#finalBuffer !== undefined || this.announced < this.#length) return;
    const whole = new Uint8Array(this.announced);
    this.#copyChunksInto(whole);
    this.#finalBuffer = whole;
  }

  /**
   * Adds a fragment. Returns false if metadata comes after data, or more bytes than announced. The caller has checked
   * the limits.
   */
  add(fragment: PayloadView): boolean {
    if (fragment.metadataLength > 0 && this.#length > this.#metadataBytes) return false;
    const end = this.#length + fragment.dataEnd - fragment.metadataStart;
    if (this.#finalBuffer !== undefined && end > this.#finalBuffer.length) return false;
    this.#append(fragment.bytes, fragment.metadataStart, fragment.metadataEnd);
    this.#metadataBytes += fragment.metadataLength;
    this.#append(fragment.bytes, fragment.dataStart, fragment.dataEnd);
    return true;
  }

  /** Points the view at the whole payload. The receiver may keep its bytes. Called once, at the end. */
  toView(view: PayloadView): PayloadView {
    let whole = this.#finalBuffer;
    if (whole === undefined) this.#copyChunksInto((whole = new Uint8Array(this.#length)));
    // Fewer bytes arrived than were announced, so trim the buffer.
    else if (this.#length < whole.length) whole = whole.slice(0, this.#length);
    view.set(whole, 0, this.#metadataBytes, this.#length);
    view.isOwned = true;
    return view;
  }

  /** Returns the slabs to the pool. */
  drop(): void {
    for (const chunk of this.#chunks) if (chunk.length === this.#pool.slabBytes) this.#pool.give(chunk);
    this.#chunks = [];
    this.#lastChunkUsed = 0;
  }

  #copyChunksInto(whole: Uint8Array): void {
    let at = 0;
    for (const chunk of this.#chunks) {
      const remaining = this.#length - at;
      whole.set(remaining < chunk.length ? chunk.subarray(0, remaining) : chunk, at);
      at += chunk.length;
    }
    this.drop();
  }

  #append(source: Uint8Array, start: number, end: number): void {
    if (this.#finalBuffer !== undefined) {
      if (end > start) this.#finalBuffer.set(source.subarray(start, end), this.#length);
      this.#length += end - start;
      return;
    }
    for (let at = start; at < end;) {
      let chunk = this.#chunks.at(-1);
      if (chunk === undefined || this.#lastChunkUsed === chunk.length) {
        chunk = this.#takeChunk(end - at);
        this.#chunks.push(chunk);
        this.#lastChunkUsed = 0;
      }
      const part = Math.min(end - at, chunk.length - this.#lastChunkUsed);
      chunk.set(source.subarray(at, at + part), this.#lastChunkUsed);
      this.#lastChunkUsed += part;
      this.#length += part;
      at += part;
    }
  }

  #takeChunk(neededBytes: number): Uint8Array {
    const { slabBytes } = this.#pool;
    const bytes = Math.min(slabBytes, Math.max(chunkMinBytes, this.#length, neededBytes * 2));
    return bytes === slabBytes ? this.#pool.take() : new Uint8Array(bytes);
  }
}

const chunkMinBytes = 1024;
