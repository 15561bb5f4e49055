import { emptyBytes, retainedBytesMax } from './bytes.ts';

/**
 * A zero-copy view of a received payload, as offsets into the received bytes. A link reuses one view for all frames, so
 * a receiver must read the view before it returns, and copy any bytes that it retains.
 */
export class PayloadView {
  bytes: Uint8Array = emptyBytes;
  metadataStart = 0;
  metadataEnd = 0;
  dataStart = 0;
  dataEnd = 0;
  /** True if nothing else uses `bytes`, so the receiver may retain them without copying. */
  isOwned = false;
  /** The chunk that the link is currently parsing. It usually contains many payloads. */
  chunk: Uint8Array | undefined;
  /**
   * Sequence number of `chunk`. While `bytes === chunk` and this number is unchanged, the content of `bytes` does not
   * change.
   */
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
   * Drops the reference to a large buffer after the receiver has read the payload. Only the link that owns the view
   * calls this method, so it is optional for the views of user-defined links.
   */
  release?(): void {
    if (this.bytes.length > retainedBytesMax) this.set(emptyBytes, 0, 0, 0);
  }

  /** Creates a view by copying metadata and data into one new buffer. For tests and rare cases. */
  static of(metadata: Uint8Array, data: Uint8Array): PayloadView {
    const bytes = new Uint8Array(metadata.length + data.length);
    bytes.set(metadata);
    bytes.set(data, metadata.length);
    return new PayloadView().set(bytes, 0, metadata.length, bytes.length);
  }

  /** Returns the metadata as a subarray, without copying. */
  metadata(): Uint8Array {
    return this.bytes.subarray(this.metadataStart, this.metadataEnd);
  }

  /** Returns the data as a subarray, without copying. */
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

/** A view created by this package, which always has `release`. */
export interface ReleasableView extends PayloadView {
  release(): void;
}
