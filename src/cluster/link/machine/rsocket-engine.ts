/**
 * One RSocket 1.0 connection as a state machine without I/O. `receive` takes input, a `ByteTarget` gets the output, and
 * `RsocketEffects` notifies the owner.
 *
 * Unlike other state machines of this project, it gets its effects in the constructor and not with each call: users
 * call streams at any time, and would need the effects in every method of `Stream`.
 *
 * Illegal input and the response to it (RSocket 1.0; the names in parentheses are sections of the specification):
 * - first frame is not SETUP: ERROR INVALID_SETUP, close (Connection Establishment); RESUME: ERROR REJECTED_RESUME,
 *   close
 * - SETUP of another version, or with leases: ERROR UNSUPPORTED_SETUP, close (Setup Frame); with resume:
 *   REJECTED_SETUP, close; malformed: INVALID_SETUP, close
 * - frame above the limit: ERROR CONNECTION_ERROR, close; the rest cannot be framed (Framing Format)
 * - metadata longer than its frame: ignored with the I flag, else CONNECTION_ERROR, close (Metadata Optional Header)
 * - frame too short for its fields: ignored; more than `malformedMax` of them: CONNECTION_ERROR, close
 * - KEEPALIVE with more than 1 KiB to echo: CONNECTION_ERROR, close (Keepalive Frame; it states no bound)
 * - unknown type or EXT: ignored with the I flag, else CONNECTION_ERROR, close (Handling Ignore Flag)
 * - second SETUP, SETUP to a client, RESUME later, LEASE: ignored (Handling the Unexpected, 9)
 * - SETUP or RESUME error to a server, or to a client that has already received a frame: ignored (Handling the
 *   Unexpected)
 * - request on an id in use or of this side's parity: ignored (Handling the Unexpected, 9.1; Stream Identifiers)
 * - request with initial request-n below 1: ERROR INVALID (Request Stream Frame); REQUEST_N below 1: ignored
 * - request above the limit of streams, or while refusing: ERROR REJECTED (Error Codes)
 * - PAYLOAD, CANCEL, ERROR, REQUEST_N on an unknown id: ignored (Handling the Unexpected, 9.2-9.4)
 * - more items than requested, payload or metadata above the limit, metadata after data: this stream ends, ERROR
 *   INVALID or CANCEL; a request whose first frame has metadata above the limit: ERROR INVALID (Error Codes)
 */
import { emptyBytes } from '../../../base/bytes.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { PayloadView } from '../../../base/payload-view.ts';
import { textToBytes } from '../../../base/text.ts';
import { finishNow, type Sliced } from '../../../base/time/slices.ts';
import type { Link, LinkEndReason, Stream, StreamRequest, StreamSink } from '../api.ts';
import { ConnectionFrames, type ConnectionHost } from './connection-frames.ts';
import type { EngineEnd, RsocketEffects } from './rsocket-effects.ts';
import * as frame from './frame.ts';
import { FrameReader } from './frame-reader.ts';
import { Incoming, type IncomingHost } from './incoming.ts';
import { requestTypes, toCredit } from './interaction.ts';

import type { EngineOptions } from './rsocket-options.ts';
import { Outgoing } from './outgoing.ts';
import type { ByteTarget, SlabPool } from './send-buffer.ts';
import { PendingRequest, type PendingRequestHost } from './pending-request.ts';
import { encodeSetup, type Setup, type SetupRefusal } from './setup.ts';
import { newCounters, type RsocketCounters, RsocketStream } from './stream.ts';
import { Streams } from './streams.ts';

/**
 * The state machine of one connection, driven by `RsocketLink`. It routes received frames to `ConnectionFrames` (stream
 * 0) or `Incoming` (all others), and sends through `Outgoing`.
 *
 * A sink is the listener for the items and the end of a stream. An acceptor is the function that handles a request of
 * the peer and returns its sink. A tag (or kind byte) is the first byte of a request's metadata, and names the module
 * of the stream, such as RPC or the bus.
 *
 * States:
 * - `setup`: a server waits for SETUP, a client for `start`.
 * - `held`: the owner is deciding on the SETUP. Later frames are buffered.
 * - `open`: streams can be opened and frames sent.
 * - `closed`: final. Nothing more is read or written.
 *
 * Invariants:
 * - Until `trust` is called, only frames up to `untrustedFrameMaxBytes` are accepted.
 * - An exception of a sink or an acceptor ends only its stream.
 * - The engine never retries. After `endStreams`, each stream that was open has failed once, and knows whether its
 *   request was written.
 */
export class RsocketEngine implements IncomingHost, ConnectionHost, PendingRequestHost {
  readonly link: Link;
  /** The view of the payload being dispatched. It is reused for every frame. */
  readonly view: PayloadView = new PayloadView();
  readonly counters: RsocketCounters = newCounters();
  /**
   * The format of metadata in the peer's requests. Scalebus programs use `scalebus`, which begins with the tag. Other
   * clients use RSocket's `composite` metadata.
   */
  metadataForm: 'scalebus' | 'composite' = 'scalebus';
  /** True if a frame from the peer was read before the current one. */
  hasReceivedFrame = false;
  readonly #effects: RsocketEffects;
  readonly #options: EngineOptions;
  readonly #reader: FrameReader;
  readonly #outgoing: Outgoing;

  readonly #streams: Streams;
  readonly #incoming: Incoming;
  readonly #connectionFrames: ConnectionFrames;
  /** An already ended stream, returned for every small fire-and-forget request to avoid an allocation. */
  readonly #endedStream: RsocketStream;
  #now: MonotonicMs;
  #state: 'setup' | 'held' | 'open' | 'closed' = 'setup';

  constructor(deps: EngineDeps, options: EngineOptions) {
    this.link = deps.link;
    this.#effects = deps.effects;
    this.#options = options;
    this.#now = deps.now;
    this.#reader = new FrameReader(options.untrustedFrameMaxBytes);
    this.#outgoing = new Outgoing(deps.target, deps.pool, options, (isLone) => deps.effects.flushSoon(isLone));
    this.#streams = new Streams(deps.isClient, options.firstStreamId);
    this.#incoming = new Incoming({ host: this, streams: this.#streams, pool: deps.pool }, options);
    this.#connectionFrames = new ConnectionFrames(this, { effects: deps.effects, isClient: deps.isClient });
    this.#endedStream = new RsocketStream(this, 0, 'fire-and-forget', true);
  }

  /**
   * True under backpressure, and also after `freeze`: nothing is sent then, so a source with much credit would
   * otherwise never stop.
   */
  get isChoked(): boolean {
    return this.#outgoing.isChoked || this.#state === 'closed';
  }

  /** Bytes that the operating system has not taken. */
  get bufferedBytes(): number {
    return this.#outgoing.bufferedBytes;
  }

  /** True if every byte has been written to the connection. */
  get isFlushed(): boolean {
    return this.#outgoing.isFlushed;
  }

  /** Number of open streams, opened by either side. */
  get streamCount(): number {
    return this.#streams.localCount + this.#streams.remoteCount;
  }

  /** The payload limit that both sides enforce, minus the kind byte before the metadata. */
  get payloadMaxBytes(): number {
    return this.#options.payloadMaxBytes - 1;
  }

  /** Bytes of unfinished payloads. */
  get assemblyBytes(): number {
    return this.#incoming.assemblyBytes;
  }

  /** Opens the connection of a client. */
  start(setup: Setup): void {
    this.#state = 'open';
    this.#outgoing.raw(encodeSetup(setup));
  }

  /** Accepts the SETUP for which `onSetup` returned `'wait'`, and continues with the frames after it. */
  acceptSetup(): void {
    if (this.#state !== 'held') return;
    this.#state = 'open';
    this.#reader.release(this);
  }

  /** Refuses the SETUP for which `onSetup` returned `'wait'`. */
  refuseSetup(refusal: SetupRefusal): void {
    if (this.#state === 'held') this.shut(refusal.code, refusal.text);
  }

  /**
   * Lifts the restrictions once the peer is authenticated: accepts frames of full length, and enables the extensions
   * that both sides support. `payloadMaxBytes` sets a lower payload limit, for accounts.
   */
  trust(capabilities: ReadonlySet<string> = noCapabilities, payloadMaxBytes?: number): void {
    if (payloadMaxBytes !== undefined) this.#incoming.limit(payloadMaxBytes);
    this.#reader.frameMaxBytes = this.#options.frameMaxBytes;
    if (capabilities.has(longCapability)) this.#outgoing.enableExtensions();
  }

  /** Reads received bytes; they are valid only during the call. */
  receive(now: MonotonicMs, bytes: Uint8Array): void {
    this.#now = now;
    this.#outgoing.onRead(this.#streams.pendingCount);
    // Lets readers of the view recognise payloads that come from the same received chunk.
    this.view.chunk = bytes;
    this.view.chunkNumber += 1;
    this.#reader.read(bytes, this);
    this.view.chunk = undefined;
    this.view.release?.();
  }

  /**
   * Opens a stream. `tag` is a byte that is sent before the metadata, or -1 for none. `'full'`: too many streams or
   * waiting bytes; nothing was sent.
   */
  open(tag: number, request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full' {
    if (this.#state !== 'open') return 'down';
    if (this.#streams.localCount >= this.#options.streamsMax || this.#outgoing.isFull) return 'full';

    const { interaction, metadata, data } = request;
    const isOneWay = interaction === 'fire-and-forget';
    const isResponse = interaction === 'response';
    if ((isResponse || isOneWay) && !this.#outgoing.isLong(metadata, data)) {
      if (isResponse) return this.#openPendingRequest(tag, metadata, data, sink);
      this.#outgoing.shortRequest(this.#streams.takeId(), frame.typeRequestFnf, tag, metadata, data);
      return this.#endedStream;
    }
    const stream = new RsocketStream(this, this.#streams.takeId(), interaction, true);
    stream.sink = sink;
    const credit = isResponse ? 1 : toCredit(request.credit);
    // `receiveCredit` is the number of items that the peer may send.
    stream.receiveCredit = credit;
    stream.isReceiving = !isOneWay;
    stream.isSending = interaction === 'channel';
    this.#streams.add(stream, tag < 0 ? 0 : tag);
    this.#outgoing.request(stream, requestTypes[interaction], isOneWay || isResponse ? 0 : credit, tag, metadata, data);
    return stream;
  }

  #openPendingRequest(tag: number, metadata: Uint8Array, data: Uint8Array, sink: StreamSink): Stream {
    const pending = new PendingRequest(this, this.#streams.takeId(), tag < 0 ? 0 : tag, sink);
    this.#streams.addPending(pending);
    pending.requestEnd = this.#outgoing.shortRequest(pending.id, frame.typeRequestResponse, tag, metadata, data);
    return pending;
  }

  /** Starts rejecting new requests of the peer as not executed. */
  refuseRequests(): void {
    this.#incoming.isRefusing = true;
  }

  /** Number of open streams of both sides with this tag. */
  countOf(tag: number): number {
    return this.#streams.countByTag[tag] ?? 0;
  }

  /** Sets the tag of a stream that the peer opened. */
  mark(stream: RsocketStream, tag: number): void {
    this.#streams.setTag(stream, tag);
  }

  /** Sends what is encoded. The owner calls it once after each `flushSoon`. */
  flush(now: MonotonicMs): void {
    this.#now = now;
    if (this.#state !== 'closed') this.#outgoing.flush(now, this.#onStreamSent);
  }

  /** Called when the connection's `bufferedBytes` is 0 again. */
  drained(): void {
    if (this.#state !== 'closed') this.#outgoing.drained();
  }

  /** Sends a KEEPALIVE that requests a response. */
  keepAlive(): void {
    if (this.#state === 'open') this.#outgoing.keepAlive(true, emptyBytes);
  }

  /** Sends an ERROR and ends the connection. Calls `onEnd`. */
  shut(code: number, text: string): void {
    this.#end({ by: 'self', code, text });
  }

  /** Stops reading and writing. `ended` or `endStreams` must follow, to notify the streams. */
  freeze(): void {
    this.#state = 'closed';
    this.#reader.stop();
  }

  /** Fails every open stream with this reason, because the connection has ended. Idempotent. */
  ended(reason: LinkEndReason): void {
    finishNow(this.endStreams(reason));
  }

  /** Like `ended`, but yields after each stream. */
  *endStreams(reason: LinkEndReason): Sliced<void> {
    this.freeze();
    for (const stream of this.#streams.all()) {
      // A listener may already have ended a later stream, which is then no longer in the table (`isListed`).
      if (stream.isListed) stream.onLinkEnd(reason, !stream.isRequester || this.#outgoing.wasWritten(stream));
      yield;
    }
    this.#outgoing.close();
  }

  // Implementation of `FrameTarget`.

  onFrame(bytes: Uint8Array, start: number, end: number): void {
    const id = end - start < frame.headerBytes ? -1 : frame.readI32(bytes, start);
    if (id < 0) {
      this.onMalformed();
      return;
    }
    const typeAndFlags = ((bytes[start + 4] ?? 0) << 8) | (bytes[start + 5] ?? 0);
    if (this.#state === 'setup') this.#connectionFrames.onFirstFrame(id, typeAndFlags, bytes.subarray(start, end));
    else if (id === 0) this.#connectionFrames.onFrame(typeAndFlags, bytes, start, end);
    else if (!this.#incoming.onFrame(id, bytes, start, end)) this.#connectionFrames.onUnexpectedFrame(typeAndFlags);
    this.hasReceivedFrame = true;
  }

  onOversize(length: number): void {
    this.counters.oversize += 1;
    this.shut(frame.connectionErrorCodes.connectionError, `a frame of ${length} bytes is too long`);
  }

  // Implementation of `ConnectionHost`.

  beginOpen(isAwaitingOwner: boolean): void {
    this.#state = isAwaitingOwner ? 'held' : 'open';
    if (isAwaitingOwner) this.#reader.hold();
  }

  onProbe(probe: number): void {
    this.#outgoing.onProbe(this.#now, probe);
  }

  echoKeepAlive(data: Uint8Array): void {
    if (this.#state !== 'open') return;
    this.#outgoing.keepAlive(false, data);
    this.#checkUnreadResponses();
  }

  endByPeer(code: number, text: string): void {
    this.#end({ by: 'peer', code, text });
  }

  // Implementation of `StreamHost`.

  waitForCredit(stream: RsocketStream): void {
    this.#outgoing.wait(stream);
  }

  sendPayload(stream: RsocketStream, flags: number, metadata: Uint8Array, data: Uint8Array): void {
    if (this.#state === 'open') this.#outgoing.payload(stream, flags, metadata, data);
  }

  sendJoined(stream: RsocketStream, head: Uint8Array, rest: Uint8Array): void {
    if (this.#state === 'open') this.#outgoing.twoPartPayload(stream, head, rest);
  }

  /** True if sending this data would retain a reference to it instead of copying it. */
  keeps(stream: RsocketStream, data: Uint8Array): boolean {
    return stream.longPayloads !== undefined || this.#outgoing.isLong(emptyBytes, data);
  }

  sendError(stream: RsocketStream, code: number, data: Uint8Array): void {
    this.sendErrorFrame(stream.id, code, data);
  }

  sendRequestN(stream: RsocketStream, count: number): void {
    if (this.#state === 'open') this.#outgoing.requestN(stream, count);
  }

  sendCancel(stream: RsocketStream): void {
    if (this.#state === 'open') this.#outgoing.cancel(stream);
  }

  /** Cancels a pending request. The comparison of sinks guards against an id that was reused. */
  withdraw({ id, sink }: PendingRequest): void {
    const stream = this.#streams.find(id);
    if (stream?.sink === sink) stream.cancel();
  }

  dropAssembly(stream: RsocketStream): void {
    this.#incoming.dropAssembly(stream);
  }

  dropPayloads(stream: RsocketStream): void {
    this.#outgoing.drop(stream);
  }

  release(stream: RsocketStream): void {
    if (!stream.isListed) return;
    this.#streams.remove(stream);
    stream.isWaiting = false;
    if (stream.assembly !== undefined) this.#incoming.dropAssembly(stream);
    if (stream.longPayloads !== undefined) this.#outgoing.drop(stream);
  }

  releaseIfDone(stream: RsocketStream): void {
    if (!stream.isSending && !stream.isReceiving && stream.longPayloads === undefined) this.release(stream);
  }

  /** Counts and reports an exception of a sink or an acceptor. */
  caught(error: unknown): void {
    this.counters.callbackFailures += 1;
    this.#effects.onCallbackFailed(error);
  }

  accept(stream: RsocketStream): StreamSink {
    return this.#effects.onRequest(stream);
  }

  onMalformed(): void {
    this.counters.malformed += 1;
    if (this.#state === 'setup') this.shut(frame.connectionErrorCodes.invalidSetup, 'SETUP must come first');
    else if (this.counters.malformed > this.#options.malformedMax) {
      this.shut(frame.connectionErrorCodes.connectionError, 'too many malformed frames');
    }
  }

  sendErrorFrame(id: number, code: number, data: Uint8Array): void {
    if (this.#state !== 'open') return;
    this.#outgoing.error(id, code, data);
    this.#checkUnreadResponses();
  }

  /**
   * Ends the connection if the peer provokes responses and never reads them, which would fill the memory of this
   * process.
   */
  #checkUnreadResponses(): void {
    if (this.#outgoing.isChoked && this.#outgoing.isFull) {
      this.shut(frame.connectionErrorCodes.connectionError, 'answers are not read');
    }
  }

  readonly #onStreamSent = (stream: RsocketStream): void => {
    this.releaseIfDone(stream);
    if (!stream.isWaiting) return;
    stream.isWaiting = false;
    stream.notifyCredit();
  };

  #end(end: EngineEnd): void {
    if (this.#state === 'closed') return;
    if (end.by === 'self') this.#outgoing.error(0, end.code, textToBytes(end.text));
    this.#outgoing.flush(this.#now, this.#onStreamSent);
    this.#state = 'closed';
    this.#reader.stop();
    this.#effects.onEnd(end);
  }
}

export interface EngineDeps {
  readonly isClient: boolean;
  /** The value of `Stream.link`. */
  readonly link: Link;
  readonly target: ByteTarget;
  readonly pool: SlabPool;
  readonly effects: RsocketEffects;
  readonly now: MonotonicMs;
}

/**
 * Capability of a node that reads announced lengths of fragmented payloads, and echoes flow-control probes (see
 * `flow-window.ts`).
 */
export const longCapability = 'rsocket-long';

const noCapabilities: ReadonlySet<string> = new Set();
