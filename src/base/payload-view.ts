import { emptyBytes, keptBytesMax } from './bytes.js';

/**
 * A received payload: offsets into the received bytes, without a copy. A link uses one view for all frames, so a receiver must read the
 * view before it returns, and copy what it keeps.
 */
export class PayloadView {
  bytes: Uint8Array = emptyBytes;
  metadataStart = 0;
  metadataEnd = 0;
  dataStart = 0;
  dataEnd = 0;
  /** Nothing else uses these bytes: the receiver may keep them without a copy. */
  isOwned = false;
  /** The bytes that the link is reading now, usually with many payloads in them. */
  chunk: Uint8Array | undefined;
  /** Number of that chunk. While `bytes === chunk` and this number is the same, the content of `bytes` does not change. */
  chunkNumber = 0;

  /** Points the view at another payload. Returns itself. */
  set(bytes: Uint8Array, metadataStart: number, dataStart: number, dataEnd: number): this {
    this.isOwned = false;
    // A chunk has many payloads. Storing the same object again would cost a write barrier each time.
    if (this.bytes !== bytes) this.bytes = bytes;
    this.metadataStart = metadataStart;
    this.metadataEnd = dataStart;
    this.dataStart = dataStart;
    this.dataEnd = dataEnd;
    return this;
  }

  /**
   * Lets go of a long payload that the receiver has read. Only the link that owns the view calls it, so the views of a program's own links
   * need not have it.
   */
  release?(): void {
    if (this.bytes.length > keptBytesMax) this.set(emptyBytes, 0, 0, 0);
  }

  /** A view of metadata and data from two places, which are copied together. For tests and rare cases. */
  static of(metadata: Uint8Array, data: Uint8Array): PayloadView {
    const bytes = new Uint8Array(metadata.length + data.length);
    bytes.set(metadata);
    bytes.set(data, metadata.length);
    return new PayloadView().set(bytes, 0, metadata.length, bytes.length);
  }

  /** The metadata as an array of its own, over the same memory. */
  metadata(): Uint8Array {
    return this.bytes.subarray(this.metadataStart, this.metadataEnd);
  }

  /** The data as an array of its own, over the same memory. */
  data(): Uint8Array {
    return this.bytes.subarray(this.dataStart, this.dataEnd);
  }

  get metadataLength(): number {
    return this.metadataEnd - this.metadataStart;
  }

  get dataLength(): number {
    return this.dataEnd - this.dataStart;
  }
}

/** A view that the package has made, which always has `release`. */
export interface ReleasableView extends PayloadView {
  release(): void;
}
