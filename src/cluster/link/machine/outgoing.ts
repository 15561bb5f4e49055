import { emptyBytes } from '../../../base/bytes.ts';
import { flagNext, flagRespond, typePayload, writeU32 } from './frame.ts';
import { FrameWriter } from './frame-writer.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { LongPayloads, longPayload } from './long-payloads.ts';
import type { EngineOptions } from './rsocket-options.ts';
import { FlowWindow } from './flow-window.ts';
import { type ByteTarget, SendBuffer, type SlabPool } from './send-buffer.ts';
import type { RsocketStream } from './stream.ts';

/**
 * The send path of `RsocketEngine`. Small frames are encoded directly into the `SendBuffer`. Large payloads are queued
 * in `LongPayloads` and written in fragments during `flush`, limited by `turnMaxBytes` and by the `FlowWindow`, so that
 * small frames of other streams can overtake them.
 *
 * Backpressure has two levels. Above `highWaterBytes` the connection is choked: streams report no credit, and are
 * notified when that ends. Above `bufferedMaxBytes` it is full, and no stream can be opened.
 *
 * Invariants:
 * - The payloads of one stream stay in order: a small one is queued behind a large one.
 * - At most one flush is requested at a time.
 * - No CANCEL is sent for a request of which nothing was written, because the peer does not know the stream.
 */
export class Outgoing {
  readonly #target: ByteTarget;
  readonly #options: EngineOptions;
  readonly #flushSoon: (isLone: boolean) => void;
  readonly #buffer: SendBuffer;
  readonly #writer: FrameWriter;
  readonly #longPayloads: LongPayloads<RsocketStream>;
  readonly #flowWindow: FlowWindow;
  /** Streams to notify when backpressure ends. */
  #waitingStreams: RsocketStream[] = [];
  #isChoked = false;
  #isFlushDue = false;
  /**
   * Frames written since bytes last arrived from the peer.
   *
   * A flush normally waits for the end of the event loop turn, so that several frames share one write. That only adds
   * latency for a caller that awaits one call after another. This pattern is recognized by exactly one frame between
   * two reads, both in the current interval and in the previous one.
   */
  #framesSinceRead = 0;
  /** Frames written in the latest earlier interval between two reads that had any. */
  #framesInPreviousInterval = 0;
  /**
   * The value of `#framesSinceRead` at which requests are written before the end of the turn, or 0 for never. It is half
   * of the requests that were in flight at the last read.
   *
   * A caller that makes a new call for each response would otherwise keep all its calls in one batch, and each side would
   * sleep while the other works on it. With two batches, both sides work at the same time.
   */
  #earlyWriteFrames = 0;
  #writtenBytesAtRead = 0;
  /** A peer that needs this process's only processor cannot begin early, so a second batch would only add a write. */
  #sharesProcessor: boolean | undefined;

  /**
   * `flushSoon` MUST cause one call of `flush`, never synchronously. Its argument is true if no second frame is
   * expected, so that the flush need not wait for the end of this turn of the event loop.
   */
  constructor(target: ByteTarget, pool: SlabPool, options: EngineOptions, flushSoon: (isLone: boolean) => void) {
    this.#target = target;
    this.#options = options;
    this.#flushSoon = flushSoon;
    this.#buffer = new SendBuffer(target, pool);
    this.#writer = new FrameWriter(this.#buffer);
    this.#longPayloads = new LongPayloads(this.#buffer, this.#writer, options.fragmentMaxBytes);
    this.#flowWindow = new FlowWindow(options.longWindowBytes);
  }

  /**
   * Enables the extensions for large payloads: length announcements and flow-control probes. The peer must support
   * them.
   */
  enableExtensions(): void {
    this.#longPayloads.isAnnouncing = true;
    this.#flowWindow.isOn = true;
  }

  /** Records that bytes from the peer have arrived. `pendingRequests` includes those whose responses are among them. */
  onRead(pendingRequests: number): void {
    const isSplit =
      pendingRequests >= splitRequestsMin && !(this.#sharesProcessor ??= this.#target.sharesProcessor === true);
    this.#earlyWriteFrames = isSplit ? Math.ceil(pendingRequests / 2) : 0;
    this.#writtenBytesAtRead = this.#buffer.writtenBytes;
    if (this.#framesSinceRead > 0) this.#framesInPreviousInterval = this.#framesSinceRead;
    this.#framesSinceRead = 0;
  }

  /** Handles the echo of a flow-control probe, a numbered KEEPALIVE that shows how far the peer has read. */
  onProbe(now: MonotonicMs, probe: number): void {
    this.#flowWindow.onEcho(now, probe);
    if (!this.#longPayloads.isEmpty && this.#canWriteFragments()) this.#requestFlush();
  }

  /** True while the connection's buffer is above the high-water mark. */
  get isChoked(): boolean {
    return this.#isChoked;
  }

  /** Bytes that the operating system has not taken, including long payloads that are not yet encoded. */
  get bufferedBytes(): number {
    return this.#buffer.waitingBytes + this.#longPayloads.waitingBytes;
  }

  /** True while so many bytes are buffered that no stream may be opened. */
  get isFull(): boolean {
    return this.bufferedBytes > this.#options.bufferedMaxBytes;
  }

  /** True if every byte has been written to the connection. */
  get isFlushed(): boolean {
    return this.#buffer.isEmpty && this.#longPayloads.isEmpty;
  }

  /**
   * True if the whole request of a stream has been written to the connection. `requestEnd` is the offset in the
   * connection's output at which it ends, and infinite while part of it is still queued.
   */
  wasWritten(stream: RsocketStream): boolean {
    return stream.requestEnd <= this.#buffer.writtenBytes;
  }

  /**
   * Encodes a request, or queues it when it is long. `credit` is the initial request-n, or 0 for types without it.
   * `prefix` is a byte to send before the metadata, or -1 for none.
   */
  // oxlint-disable-next-line max-params -- an options object here would be an object per request
  request(
    stream: RsocketStream,
    type: number,
    credit: number,
    prefix: number,
    metadata: Uint8Array,
    data: Uint8Array,
  ): void {
    if (metadata.length + data.length <= this.#options.longPayloadBytes) {
      this.#writer.request(stream.id, type, credit, prefix, metadata, data);
      this.#flowWindow.onShortFrame();
      stream.requestEnd = this.#buffer.encodedBytes;
    } else {
      stream.requestEnd = Infinity;
      const prefixedMetadata = prefix < 0 ? metadata : withPrefix(prefix, metadata);
      this.#longPayloads.add(stream, longPayload({ type, flags: 0, credit, metadata: prefixedMetadata, data }));
    }
    this.#onFrameWritten();
  }

  /**
   * Encodes a small request without credit. Returns the total bytes encoded so far, which is the stream's `requestEnd`.
   */
  // oxlint-disable-next-line max-params -- an options object here would be an object per request
  shortRequest(id: number, type: number, prefix: number, metadata: Uint8Array, data: Uint8Array): number {
    this.#writer.request(id, type, 0, prefix, metadata, data);
    this.#flowWindow.onShortFrame();
    this.#onFrameWritten();
    // If the buffer has written by itself since the read, the batch is split already.
    if (this.#framesSinceRead === this.#earlyWriteFrames && this.#buffer.writtenBytes === this.#writtenBytesAtRead) {
      this.#buffer.flushEarly();
    }
    return this.#buffer.encodedBytes;
  }

  /** True if a payload of this size is sent by reference, in fragments. */
  isLong(metadata: Uint8Array, data: Uint8Array): boolean {
    return metadata.length + data.length > this.#options.longPayloadBytes;
  }

  payload(stream: RsocketStream, flags: number, metadata: Uint8Array, data: Uint8Array): void {
    if (stream.longPayloads !== undefined || metadata.length + data.length > this.#options.longPayloadBytes) {
      this.#longPayloads.add(stream, longPayload({ type: typePayload, flags, credit: 0, metadata, data }));
    } else {
      this.#writer.payload(stream.id, flags, metadata, data);
      this.#flowWindow.onShortFrame();
    }
    this.#onFrameWritten();
  }

  /** Queues an item whose data is in two parts. */
  twoPartPayload(stream: RsocketStream, data: Uint8Array, rest: Uint8Array): void {
    this.#longPayloads.add(
      stream,
      longPayload({ type: typePayload, flags: flagNext, credit: 0, metadata: emptyBytes, data }, rest),
    );
    this.#onFrameWritten();
  }

  requestN(stream: RsocketStream, count: number): void {
    const first = stream.longPayloads?.[0];
    if (first !== undefined && first.type !== typePayload) {
      // Nothing of the request is sent yet: add the credit to its initial request-n.
      first.credit += count;
      return;
    }
    this.#writer.requestN(stream.id, count);
    this.#onFrameWritten();
  }

  cancel(stream: RsocketStream): void {
    if (stream.requestEnd === neverWritten) return;
    this.#writer.cancel(stream.id);
    this.#onFrameWritten();
  }

  error(id: number, code: number, data: Uint8Array): void {
    this.#writer.error(id, code, data);
    this.#onFrameWritten();
  }

  keepAlive(needsResponse: boolean, data: Uint8Array): void {
    this.#writer.keepAlive(needsResponse ? flagRespond : 0, data);
    this.#onFrameWritten();
  }

  /** Sends an encoded frame. It must be shorter than half a slab, the pooled buffer of `SendBuffer`. */
  raw(bytes: Uint8Array): void {
    this.#writer.raw(bytes);
    this.#onFrameWritten();
  }

  /** Drops the payloads of a stream that are not yet sent. */
  drop(stream: RsocketStream): void {
    const first = stream.longPayloads?.[0];
    if (first === undefined) return;
    // The first queued payload keeps its request type until its first fragment is written.
    if (first.type !== typePayload) stream.requestEnd = neverWritten;
    this.#longPayloads.drop(stream);
  }

  /** Registers a stream whose `credit` was 0 only because of backpressure, to notify it later. */
  wait(stream: RsocketStream): void {
    if (stream.isWaiting) return;
    stream.isWaiting = true;
    this.#waitingStreams.push(stream);
  }

  /**
   * Sends what is encoded, and the next part of long payloads. `whenSent` is called with each stream whose payloads are
   * all sent.
   */
  flush(now: MonotonicMs, whenSent: (stream: RsocketStream) => void): void {
    this.#isFlushDue = false;
    if (!this.#longPayloads.isEmpty) this.#writeFragments(now, whenSent);
    this.#buffer.flush();
    this.#isChoked = this.#target.bufferedBytes > this.#options.highWaterBytes;
    if (!this.#longPayloads.isEmpty && this.#target.bufferedBytes === 0 && this.#flowWindow.isOpen) {
      this.#requestFlush();
    }
    if (!this.#isChoked && this.#waitingStreams.length > 0) this.#wakeWaiting();
  }

  /** Releases backpressure after the operating system has taken all bytes. */
  drained(): void {
    this.#buffer.drained();
    this.#isChoked = false;
    if (!this.#longPayloads.isEmpty) this.#requestFlush();
    this.#wakeWaiting();
  }

  /** Drops everything that is not yet sent. */
  close(): void {
    this.#longPayloads.clear();
    this.#buffer.clear();
    this.#waitingStreams = [];
  }

  /** Writes fragments of long payloads, as far as the limit per turn and the flow window allow. */
  #writeFragments(now: MonotonicMs, whenSent: (stream: RsocketStream) => void): void {
    const endBytes = this.#buffer.encodedBytes + this.#options.turnMaxBytes;
    while (!this.#longPayloads.isEmpty && this.#buffer.encodedBytes < endBytes && this.#canWriteFragments()) {
      const before = this.#buffer.encodedBytes;
      const finishedStream = this.#longPayloads.writeOne();
      const probe = this.#flowWindow.onWritten(now, this.#buffer.encodedBytes - before);
      if (probe > 0) this.#writer.keepAlive(flagRespond, probeBytes(probe));
      if (finishedStream !== undefined) whenSent(finishedStream);
    }
  }

  #canWriteFragments(): boolean {
    return this.#flowWindow.isOpen && this.#target.bufferedBytes < this.#options.turnMaxBytes;
  }

  #wakeWaiting(): void {
    const waiting = this.#waitingStreams;
    this.#waitingStreams = [];
    for (const stream of waiting) {
      if (!stream.isWaiting) continue;
      stream.isWaiting = false;
      // This reads `credit`, which puts the stream back on the list if too many bytes wait again.
      stream.notifyCredit();
    }
  }

  #onFrameWritten(): void {
    if (this.#target.bufferedBytes > this.#options.highWaterBytes) this.#isChoked = true;
    this.#framesSinceRead += 1;
    if (!this.#isFlushDue) {
      this.#requestFlush(
        this.#framesSinceRead === 1 && this.#framesInPreviousInterval === 1 && this.#longPayloads.isEmpty,
      );
    }
  }

  #requestFlush(isOnlyFrame = false): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#flushSoon(isOnlyFrame);
  }
}

/**
 * Minimum number of requests in flight that are split into two batches. A write and its read take as much CPU time as
 * about twenty small calls, so a smaller batch would cost more than it gains.
 */
const splitRequestsMin = 48;

/** `requestEnd` of a request that was dropped before its first byte: the peer does not know this stream. */
const neverWritten = -1;

function probeBytes(probe: number): Uint8Array {
  const bytes = new Uint8Array(4);
  writeU32(bytes, 0, probe);
  return bytes;
}

function withPrefix(prefix: number, metadata: Uint8Array): Uint8Array {
  const joined = new Uint8Array(metadata.length + 1);
  joined[0] = prefix;
  joined.set(metadata, 1);
  return joined;
}
