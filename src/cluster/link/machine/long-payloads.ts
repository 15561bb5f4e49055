/**
 * Sending of RSocket payloads that are too large for a slab, the pooled buffer into which a connection encodes its
 * frames. They are held by reference and written in fragments. Streams are served round-robin, and the caller
 * (`Outgoing`) limits the bytes per turn of the event loop, so that a small call never waits for a whole large one.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import {
  flagComplete,
  flagFollows,
  flagMetadata,
  flagNext,
  headerBytes,
  metadataLengthBytes,
  typePayload,
  writePrefix,
  writeU24,
  writeU32,
} from './frame.ts';
import type { FrameWriter } from './frame-writer.ts';
import type { SendBuffer } from './send-buffer.ts';

/** A large payload that is being sent, or a small one that is queued behind it on the same stream. */
export interface LongPayload {
  /** The frame type of the next fragment: a request type for the first fragment of a request, else PAYLOAD. */
  type: number;
  /** The flags NEXT and COMPLETE of the payload. Only the last fragment has COMPLETE. */
  flags: number;
  /** Initial request-n, or 0 for types without it. */
  credit: number;
  readonly metadata: Uint8Array;
  readonly data: Uint8Array;
  /** Continuation of `data`. */
  readonly rest: Uint8Array;
  metadataSent: number;
  dataSent: number;
}

/** A stream with long payloads. */
export interface LongSender {
  readonly id: number;
  longPayloads: LongPayload[] | undefined;
  /**
   * Offset in the connection's output at which the stream's request ends. Infinity until its last fragment is encoded.
   */
  requestEnd: number;
}

/** Writes the queued payloads of all streams, one fragment per stream in round-robin order. */
export class LongPayloads<T extends LongSender> {
  readonly #buffer: SendBuffer;
  readonly #writer: FrameWriter;
  readonly #fragmentMaxBytes: number;
  /** True if the peer supports the frame that announces a payload's length after its first fragment. */
  isAnnouncing = false;
  #activeStreams: T[] = [];
  #nextIndex = 0;
  #waitingBytes = 0;

  constructor(buffer: SendBuffer, writer: FrameWriter, fragmentMaxBytes: number) {
    this.#buffer = buffer;
    this.#writer = writer;
    this.#fragmentMaxBytes = fragmentMaxBytes;
  }

  get isEmpty(): boolean {
    return this.#activeStreams.length === 0;
  }

  /** Payload bytes that are not yet encoded. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** Adds a payload to the queue of its stream. */
  add(stream: T, payload: LongPayload): void {
    this.#waitingBytes += unsentBytes(payload);
    if (stream.longPayloads !== undefined) {
      stream.longPayloads.push(payload);
      return;
    }
    stream.longPayloads = [payload];
    this.#activeStreams.push(stream);
  }

  /** Drops the payloads of a stream. */
  drop(stream: T): void {
    if (stream.longPayloads === undefined) return;
    for (const payload of stream.longPayloads) this.#waitingBytes -= unsentBytes(payload);
    stream.longPayloads = undefined;
    const index = this.#activeStreams.indexOf(stream);
    if (index < 0) return;
    this.#activeStreams.splice(index, 1);
    if (index < this.#nextIndex) this.#nextIndex -= 1;
  }

  /** Writes one fragment of the next stream. Returns that stream if its queue is now empty, otherwise `undefined`. */
  writeOne(): T | undefined {
    if (this.#nextIndex >= this.#activeStreams.length) this.#nextIndex = 0;
    const stream = this.#activeStreams[this.#nextIndex];
    const payload = stream?.longPayloads?.[0];
    if (stream === undefined || payload === undefined) return undefined;
    if (!this.#writeFragment(stream, payload)) {
      this.#nextIndex += 1;
      return undefined;
    }
    if (stream.requestEnd === Infinity) stream.requestEnd = this.#buffer.encodedBytes;
    stream.longPayloads?.shift();
    if (stream.longPayloads?.length !== 0) {
      this.#nextIndex += 1;
      return undefined;
    }
    stream.longPayloads = undefined;
    this.#activeStreams.splice(this.#nextIndex, 1);
    return stream;
  }

  clear(): void {
    for (const stream of this.#activeStreams) stream.longPayloads = undefined;
    this.#activeStreams = [];
    this.#waitingBytes = 0;
  }

  /** Writes one fragment. Returns true if it was the last of its payload. */
  #writeFragment(stream: T, payload: LongPayload): boolean {
    const { metadata, data, rest } = payload;
    const dataLength = data.length + rest.length;
    const metadataPartBytes = Math.min(metadata.length - payload.metadataSent, this.#fragmentMaxBytes);
    const dataPartBytes = Math.min(dataLength - payload.dataSent, this.#fragmentMaxBytes - metadataPartBytes);
    const isLast =
      payload.metadataSent + metadataPartBytes === metadata.length && payload.dataSent + dataPartBytes === dataLength;
    let flags = payload.flags & (isLast ? flagNext | flagComplete : flagNext);
    if (!isLast) flags |= flagFollows;
    if (metadataPartBytes > 0) flags |= flagMetadata;
    const creditBytes = payload.credit > 0 ? 4 : 0;
    const lengthBytes = metadataPartBytes > 0 ? metadataLengthBytes : 0;
    const frameBytes = headerBytes + creditBytes + lengthBytes + metadataPartBytes + dataPartBytes;
    // Reserve only the 3-byte length and the header. The payload bytes are written after it.
    const at = this.#buffer.reserve(frameBytes - metadataPartBytes - dataPartBytes + 3);
    const slab = this.#buffer.slab;
    let end = writePrefix(slab, at, frameBytes, stream.id, (payload.type << 10) | flags);
    if (creditBytes > 0) end = writeU32(slab, end, payload.credit);
    if (lengthBytes > 0) writeU24(slab, end, metadataPartBytes);
    this.#writePart(metadata, payload.metadataSent, metadataPartBytes);
    const bytesFromData = Math.max(0, Math.min(dataPartBytes, data.length - payload.dataSent));
    this.#writePart(data, payload.dataSent, bytesFromData);
    this.#writePart(rest, payload.dataSent + bytesFromData - data.length, dataPartBytes - bytesFromData);
    const isFirst = payload.metadataSent + payload.dataSent === 0;
    payload.metadataSent += metadataPartBytes;
    payload.dataSent += dataPartBytes;
    if (isFirst && !isLast && this.isAnnouncing) this.#writer.announceLength(stream.id, metadata.length + dataLength);
    this.#waitingBytes -= metadataPartBytes + dataPartBytes;
    // Only the first fragment of a request has the request's type and request-n; all others are PAYLOAD frames.
    if (payload.type !== typePayload) {
      payload.type = typePayload;
      payload.flags = flagNext;
      payload.credit = 0;
    }
    return isLast;
  }

  /** Writes a part of a payload: a large one by reference, a small one by copying it into the slab. */
  #writePart(source: Uint8Array, start: number, length: number): void {
    if (length === 0) return;
    const end = start + length;
    if (length > copyMaxBytes) {
      this.#buffer.pass(source.subarray(start, end));
      return;
    }
    const chunkMaxBytes = this.#buffer.slabBytes >>> 1;
    for (let from = start; from < end; from += chunkMaxBytes) {
      const chunk = source.subarray(from, Math.min(end, from + chunkMaxBytes));
      const at = this.#buffer.reserve(chunk.length);
      this.#buffer.slab.set(chunk, at);
    }
  }
}

/** Creates a payload of which nothing has been sent yet. */
export function longPayload(
  fields: Omit<LongPayload, 'rest' | 'metadataSent' | 'dataSent'>,
  rest: Uint8Array = emptyBytes,
): LongPayload {
  return { ...fields, rest, metadataSent: 0, dataSent: 0 };
}

function unsentBytes(payload: LongPayload): number {
  return payload.metadata.length - payload.metadataSent + payload.data.length + payload.rest.length - payload.dataSent;
}

/**
 * Parts up to this size are copied. That takes 4 us, less than the two additional writes of a part that is sent by
 * reference.
 */
const copyMaxBytes = 65_536;
