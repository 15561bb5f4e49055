/**
 * Adapts rsocket-js 0.0.27 to `LinkEngine`. The library runs the streams; this adapter frames, flushes, counts and ends
 * them. It is meant for compatibility tests and for comparison, not for load. Limitations of the library:
 * - It sends no fragments, so a payload above 16 MiB fails, and a large one blocks small ones.
 * - A response without an item never ends at the requester.
 * - Error data is a string.
 * - Stream ids may repeat after 2^30 requests on one connection.
 * - It drops items beyond the credit.
 * - It reassembles fragments without a limit and in quadratic time, so the adapter passes it only whole frames.
 */
import { emptyBytes } from '../../base/bytes.ts';
import type { MonotonicMs } from '../../base/clock.ts';
import type { Sliced } from '../../base/time/slices.ts';
import { plainErrorBody } from '../../base/error-body.ts';
import { frameBytesMax } from '../../base/limits.ts';
import { PayloadView } from '../../base/payload-view.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import {
  type IncomingStream,
  type Interaction,
  type Link,
  type LinkEndReason,
  type Stream,
  type StreamRequest,
  type StreamSink,
  streamErrorCodes,
} from './api.ts';
import type { RsocketEffects } from './machine/rsocket-effects.ts';
import type { EngineDeps } from './machine/rsocket-engine.ts';
import * as frame from './machine/frame.ts';
import { FrameReader, type FrameTarget } from './machine/frame-reader.ts';
import { JoinedFrames, type RefusedPayload } from './machine/joined-frames.ts';
import type { EngineOptions } from './machine/rsocket-options.ts';
import { decodeSetup, isSetupRefusal, type Setup, type SetupRefusal } from './machine/setup.ts';
import { newCounters, type RsocketCounters } from './machine/stream.ts';
import type { EngineFactory, LinkEngine } from './link-engine.ts';
import { endlessMs, RsocketJsConnection, encodeErrorMessage, toNodeBytes } from './rsocket-js-connection.ts';
import type { JsSocket, RsocketJs } from './rsocket-js-module.ts';
import { openJsStream } from './rsocket-js-requester.ts';
import { type BeginStream, createJsResponder, type JsEndpoints } from './rsocket-js-responder.ts';
import { type JsPayload, type RsocketJsHost, RsocketJsStream } from './rsocket-js-stream.ts';

/** Creates engines that run on rsocket-js, for `createEngine` of `LinkManager`. */
export function rsocketJsEngines(js: RsocketJs): EngineFactory {
  return (deps, options) => new RsocketJsEngine(js, deps, options);
}

/**
 * The engine of one connection, driven by `RsocketLink`. It splits received bytes into frames and feeds them to the
 * library, and buffers the library's frames until `flush`. It handles SETUP and connection errors itself.
 *
 * An accepted connection starts in `setup`, is `held` while its owner checks the login, and is then `open`. A dialed
 * one is `open` after `start`. `closed` is final: nothing more is read or written.
 */
class RsocketJsEngine implements LinkEngine, RsocketJsHost, FrameTarget {
  readonly counters: RsocketCounters = newCounters();
  readonly link: Link;
  metadataForm: 'scalebus' | 'composite' = 'scalebus';
  readonly #js: RsocketJs;
  readonly #deps: EngineDeps;
  readonly #options: EngineOptions;
  readonly #effects: RsocketEffects;
  readonly #reader: FrameReader;
  readonly #reassembler: JoinedFrames;
  readonly #transport: RsocketJsConnection;
  readonly #streams = new Set<RsocketJsStream>();
  /**
   * Number of open streams by tag. The tag is the first byte of a request's metadata, and names the module of the
   * stream, such as RPC or the bus.
   */
  readonly #countByTag = new Int32Array(256);
  #socket: JsSocket | undefined;
  #state: 'setup' | 'held' | 'open' | 'closed' = 'setup';
  #heldSetup: Uint8Array = emptyBytes;
  /** Streams to notify when backpressure ends. */
  #waiting = new Set<RsocketJsStream>();
  #isRefusing = false;
  #isFlushDue = false;
  /** Encoded frames that wait for the next flush. */
  #pendingFrames: Uint8Array[] = [];
  /** Total bytes that the library has encoded. */
  #encodedBytes = 0;
  /** Total bytes written to the connection. Never more than `#encodedBytes`. */
  #writtenBytes = 0;

  constructor(js: RsocketJs, deps: EngineDeps, options: EngineOptions) {
    this.#js = js;
    this.#deps = deps;
    this.#options = options;
    this.#effects = deps.effects;
    this.link = deps.link;
    this.#reader = new FrameReader(options.untrustedFrameMaxBytes);
    this.#reassembler = new JoinedFrames(options, deps.pool);
    this.#transport = new RsocketJsConnection(
      js,
      (bytes) => this.#onEncoded(bytes),
      () => undefined,
    );
    if (!deps.isClient) this.#startServer();
  }

  get bufferedBytes(): number {
    return this.#deps.target.bufferedBytes + this.#encodedBytes - this.#writtenBytes;
  }

  get isChoked(): boolean {
    return this.bufferedBytes > this.#options.highWaterBytes || this.#state === 'closed';
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  /** The library sends no fragments: a payload must fit into one frame. */
  get payloadMaxBytes(): number {
    return frameBytesMax - frameHeadBytes;
  }

  start(setup: Setup): void {
    const { keepAliveMs, lifetimeMs, metadataMime, dataMime } = setup;
    this.#transport.times = { keepAliveMs, lifetimeMs };
    const client = new this.#js.core.RSocketClient<Uint8Array, Uint8Array>({
      setup: { keepAlive: endlessMs, lifetime: endlessMs, dataMimeType: dataMime, metadataMimeType: metadataMime },
      transport: this.#transport,
      responder: createJsResponder(this.#js, this.#beginStream),
    });
    this.#state = 'open';
    client.connect().subscribe({
      onComplete: (socket) => {
        this.#socket = socket;
      },
      onError: (error) => this.caught(error),
      onSubscribe: () => undefined,
    });
  }

  acceptSetup(): void {
    if (this.#state !== 'held') return;
    this.#state = 'open';
    this.#feed(this.#heldSetup);
    this.#reader.release(this);
  }

  refuseSetup(refusal: SetupRefusal): void {
    if (this.#state === 'held') this.shut(refusal.code, refusal.text);
  }

  /**
   * Raises the frame size limit once the peer is authenticated. `payloadMaxBytes` lowers the limit of reassembled
   * payloads.
   */
  trust(_capabilities?: ReadonlySet<string>, payloadMaxBytes?: number): void {
    if (payloadMaxBytes !== undefined) this.#reassembler.limit(payloadMaxBytes);
    this.#reader.frameMaxBytes = this.#options.frameMaxBytes;
  }

  receive(_now: MonotonicMs, bytes: Uint8Array): void {
    this.#reader.read(bytes, this);
  }

  /** Opens a stream. `tag` is sent before the metadata, unless it is -1. `sink` receives the events of the stream. */
  open(tag: number, request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full' {
    const socket = this.#socket;
    if (this.#state !== 'open' || socket === undefined) return 'down';
    const isFull = this.bufferedBytes > this.#options.bufferedMaxBytes;
    if (isFull || this.#streams.size >= this.#options.streamsMax) return 'full';
    const stream = new RsocketJsStream(this, request.interaction, true);
    stream.sink = sink;
    this.#register(stream, Math.max(tag, 0));
    const payload = this.toPayload(tag < 0 ? request.metadata : withTag(tag, request.metadata), request.data);
    const credit = Math.max(1, Math.min(Math.floor(request.credit), frame.int31Max));
    openJsStream(this.#js, socket, stream, { payload, credit });
    stream.requestEnd = this.#encodedBytes;
    stream.releaseIfDone();
    return stream;
  }

  refuseRequests(): void {
    this.#isRefusing = true;
  }

  countOf(tag: number): number {
    return this.#countByTag[tag] ?? 0;
  }

  /** Sets the tag of a stream that the peer opened. */
  mark(incoming: IncomingStream, tag: number): void {
    const { stream } = incoming;
    if (!(stream instanceof RsocketJsStream)) return;
    if (this.#streams.has(stream)) {
      this.#count(stream.tag, -1);
      this.#count(tag, 1);
    }
    stream.tag = tag;
  }

  flush(): void {
    this.#isFlushDue = false;
    if (this.#state === 'closed') return;
    this.#write();
    if (!this.isChoked) this.#wakeWaiting();
  }

  drained(): void {
    if (this.#state !== 'closed') this.#wakeWaiting();
  }

  keepAlive(): void {
    if (this.#state !== 'open') return;
    // The library's frame types are numbers: 0x03 is KEEPALIVE, 0x09 CANCEL and 0x0b ERROR.
    this.#transport.sendOne({ type: 0x03, flags: frame.flagRespond, lastReceivedPosition: 0, streamId: 0 });
  }

  shut(code: number, text: string): void {
    if (this.#state === 'closed') return;
    this.#transport.sendOne({ type: 0x0b, streamId: 0, flags: 0, code, message: text });
    this.#write();
    this.freeze();
    this.#effects.onEnd({ by: 'self', code, text });
  }

  freeze(): void {
    this.#state = 'closed';
    this.#reader.stop();
    this.#pendingFrames = [];
  }

  *endStreams(reason: LinkEndReason): Sliced<void> {
    this.freeze();
    for (const stream of this.#streams) {
      stream.onLinkEnd(reason, !stream.isRequester || stream.requestEnd <= this.#writtenBytes);
      yield;
    }
    // Close the transport last, so that the streams get the real reason before the library reports its own. This also
    // stops the library's timers.
    this.#transport.close();
  }

  // Implementation of `FrameTarget`.

  onFrame(bytes: Uint8Array, start: number, end: number): void {
    if (end - start < frame.headerBytes) {
      this.#countMalformed();
      return;
    }
    const id = frame.readI32(bytes, start);
    const type = (bytes[start + 4] ?? 0) >>> 2;
    const frameCopy = bytes.slice(start, end);
    if (this.#state === 'setup') this.#onSetup(id, type, frameCopy);
    else if (id === 0 && type === frame.typeError) this.#onConnectionError(frameCopy);
    else if (id === 0) this.#feed(frameCopy);
    else this.#onStreamFrame(id, type, frameCopy);
  }

  onOversize(length: number): void {
    this.counters.oversize += 1;
    this.shut(frame.connectionErrorCodes.connectionError, `a frame of ${length} bytes is too long`);
  }

  // Implementation of `RsocketJsHost`.

  waitForCredit(stream: RsocketJsStream): void {
    this.#waiting.add(stream);
  }

  release(stream: RsocketJsStream): void {
    if (!this.#streams.delete(stream)) return;
    this.#waiting.delete(stream);
    this.#count(stream.tag, -1);
  }

  caught(error: unknown): void {
    this.counters.callbackFailures += 1;
    this.#effects.onCallbackFailed(error);
  }

  toPayload(metadata: Uint8Array, data: Uint8Array): JsPayload {
    const body = toNodeBytes(this.#js, data);
    return metadata.length === 0 ? { data: body } : { data: body, metadata: toNodeBytes(this.#js, metadata) };
  }

  toError(code: number, text: string): Error {
    return new Error(encodeErrorMessage(code, text));
  }

  #onSetup(id: number, type: number, bytes: Uint8Array): void {
    if (id !== 0 || type !== frame.typeSetup) {
      this.shut(frame.connectionErrorCodes.invalidSetup, 'SETUP must come first');
      return;
    }
    const setup = decodeSetup(bytes);
    const decision = isSetupRefusal(setup) ? setup : this.#effects.onSetup(setup);
    if (typeof decision !== 'string') {
      this.counters.refused += 1;
      this.shut(decision.code, decision.text);
    } else if (decision === 'wait') {
      this.#state = 'held';
      this.#heldSetup = bytes;
      this.#reader.hold();
    } else {
      this.#state = 'open';
      this.#feed(bytes);
    }
  }

  #onStreamFrame(id: number, type: number, bytes: Uint8Array): void {
    const isLocalStream = (id % 2 === 1) === this.#deps.isClient;
    // Drop the fragments of a stream that the peer has ended. A CANCEL for a stream of this side does not end it,
    // because the responder of a channel can cancel and still send.
    if (type === frame.typeError || (type === frame.typeCancel && !isLocalStream)) this.#reassembler.drop(id);
    const result = this.#reassembler.take(id, bytes);
    if (result instanceof Uint8Array) this.#feed(result);
    else if (result !== undefined) this.#refuse(id, isLocalStream, result);
  }

  /**
   * Rejects a payload: sends CANCEL (0x09) for a stream of this side, or ERROR (0x0b) for one of the peer. If the
   * library already knows the stream, it is fed an ERROR too, so that it ends it.
   */
  #refuse(streamId: number, isLocalStream: boolean, { why, type }: RefusedPayload): void {
    if (why === 'too-large') this.counters.oversize += 1;
    else this.#countMalformed();
    if (type === frame.typeRequestFnf || this.#state === 'closed') return;
    const hasHandler = type === frame.typePayload;
    const code = hasHandler ? streamErrorCodes.applicationError : streamErrorCodes.invalid;
    const body = plainErrorBody(
      why === 'too-large' ? why : 'protocol',
      'the payload or its metadata is too long, or malformed',
    );
    const message = bytesToText(body);
    const error = { type: 0x0b, streamId, flags: 0, code, message } as const;
    this.#transport.sendOne(
      isLocalStream ? { type: 0x09, streamId, flags: 0 } : { ...error, message: encodeErrorMessage(code, message) },
    );
    if (hasHandler) this.#feed(this.#js.core.serializeFrame(error));
  }

  #onConnectionError(bytes: Uint8Array): void {
    if (bytes.length < frame.headerBytes + 4) {
      this.#countMalformed();
      return;
    }
    // The 4-byte code is followed by the message, of which at most 256 bytes are read.
    const text = bytesToText(bytes.subarray(frame.headerBytes + 4, frame.headerBytes + 260));
    this.freeze();
    this.#effects.onEnd({ by: 'peer', code: frame.readI32(bytes, frame.headerBytes), text });
  }

  #feed(bytes: Uint8Array): void {
    try {
      this.#transport.feed(bytes);
    } catch {
      // The library throws when it cannot parse a frame. Only this frame is lost.
      this.#countMalformed();
    }
  }

  #countMalformed(): void {
    this.counters.malformed += 1;
    if (this.counters.malformed <= this.#options.malformedMax) return;
    this.shut(frame.connectionErrorCodes.connectionError, 'too many malformed frames');
  }

  #startServer(): void {
    const server = new this.#js.core.RSocketServer<Uint8Array, Uint8Array>({
      transport: {
        start: () => this.#js.flowable.Flowable.just(this.#transport),
        stop: () => undefined,
      },
      getRequestHandler: (socket) => {
        this.#socket = socket;
        return createJsResponder(this.#js, this.#beginStream);
      },
    });
    server.start();
  }

  /** Passes a request of the peer to its acceptor, the function that serves streams of its kind. */
  readonly #beginStream: BeginStream = (interaction, payload, endpoints) =>
    this.#begin(interaction, payload, endpoints);

  #begin(interaction: Interaction, payload: JsPayload, endpoints: JsEndpoints): RsocketJsStream {
    const stream = new RsocketJsStream(this, interaction, false);
    stream.outgoingSubscriber = endpoints.outgoingSubscriber;
    stream.incomingSubscription = endpoints.incomingSubscription;
    stream.sendCredit = endpoints.credit;
    stream.payload = PayloadView.of(payload.metadata ?? emptyBytes, payload.data ?? emptyBytes);
    this.#register(stream, 0);
    if (this.#isRefusing || this.#streams.size > this.#options.streamsMax) {
      this.counters.refused += 1;
      stream.fail(
        streamErrorCodes.rejected,
        textToBytes(this.#isRefusing ? 'this node is leaving' : 'too many streams'),
      );
    } else {
      try {
        stream.sink = this.#effects.onRequest(stream);
      } catch (error) {
        this.caught(error);
        stream.fail(streamErrorCodes.applicationError, textToBytes('the acceptor failed'));
      }
    }
    stream.releaseIfDone();
    return stream;
  }

  #register(stream: RsocketJsStream, tag: number): void {
    stream.tag = tag;
    this.#streams.add(stream);
    this.#count(tag, 1);
  }

  #count(tag: number, change: number): void {
    this.#countByTag[tag] = (this.#countByTag[tag] ?? 0) + change;
  }

  #onEncoded(bytes: Uint8Array): void {
    if (this.#state === 'closed') return;
    // The frame begins with its 3-byte length, so the stream id is at offset 3 and the type in the upper 6 bits of byte
    // 7.
    const type = (bytes[7] ?? 0) >>> 2;
    if (type === frame.typeCancel || type === frame.typeError) this.#reassembler.drop(frame.readI32(bytes, 3));
    this.#pendingFrames.push(bytes);
    this.#encodedBytes += bytes.length;
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#effects.flushSoon();
  }

  #write(): void {
    const pending = this.#pendingFrames;
    this.#pendingFrames = [];
    for (const bytes of pending) {
      this.#writtenBytes += bytes.length;
      this.#deps.target.write(bytes);
    }
  }

  #wakeWaiting(): void {
    const waiting = this.#waiting;
    this.#waiting = new Set();
    for (const stream of waiting) stream.notifyCredit();
  }
}

/**
 * Frame overhead in addition to metadata and data: the header, the initial request-n, the metadata length, and the kind
 * byte.
 */
const frameHeadBytes = frame.headerBytes + 4 + frame.metadataLengthBytes + 1;

function withTag(tag: number, metadata: Uint8Array): Uint8Array {
  const tagged = new Uint8Array(metadata.length + 1);
  tagged[0] = tag;
  tagged.set(metadata, 1);
  return tagged;
}
