import type { PayloadView } from '../../../base/payload-view.ts';
import { plainErrorBody } from '../../../base/error-body.ts';
import { textToBytes } from '../../../base/text.ts';
import { type StreamSink, streamErrorCodes } from '../api.ts';
import { Assemblies } from './assemblies.ts';
import * as frame from './frame.ts';
import { interactionOf } from './interaction.ts';

import type { EngineOptions } from './rsocket-options.ts';
import type { PendingRequest } from './pending-request.ts';
import type { SlabPool } from './send-buffer.ts';
import { RsocketStream, type StreamHost } from './stream.ts';
import type { Streams } from './streams.ts';

export interface IncomingParts {
  readonly host: IncomingHost;
  readonly streams: Streams;
  readonly pool: SlabPool;
}

/**
 * The receive path of `RsocketEngine` for all frames with a stream id other than 0. It parses each frame, reassembles
 * fragments, creates the streams that the peer opens, and dispatches everything else to the `RsocketStream` of that id.
 * A single-frame response to a `PendingRequest` takes a fast path without a stream object.
 *
 * A new stream goes to an acceptor, the function that serves streams of its kind. That returns a sink, the listener for
 * the items and the end of the stream. Exceptions of sinks and acceptors are caught.
 *
 * A request that exceeds a limit, or arrives while `isRefusing`, is rejected before its acceptor sees it. Frames for
 * streams that have ended are counted and dropped. The responses to illegal frames are listed at the top of
 * `rsocket-engine.ts`. Titles in parentheses are sections of the RSocket specification.
 */
export class Incoming {
  /** If true, new requests are rejected as not executed. */
  isRefusing = false;
  readonly #host: IncomingHost;
  readonly #streams: Streams;

  readonly #options: EngineOptions;
  readonly #metadataMaxBytes: number;
  readonly #assemblies: Assemblies;

  constructor({ host, streams, pool }: IncomingParts, options: EngineOptions) {
    this.#host = host;
    this.#streams = streams;

    this.#options = options;
    this.#metadataMaxBytes = options.metadataMaxBytes;
    this.#assemblies = new Assemblies(options, pool);
  }

  /** Lowers the size limit of reassembled payloads. */
  limit(payloadMaxBytes: number): void {
    this.#assemblies.limit(payloadMaxBytes);
  }

  /** Bytes of unfinished payloads. */
  get assemblyBytes(): number {
    return this.#assemblies.bytes;
  }

  /** Drops the fragments of a stream. */
  dropAssembly(stream: RsocketStream): void {
    this.#assemblies.take(stream)?.drop();
  }

  /** Handles a frame of a stream. Returns false if its type is not allowed there. */
  onFrame(id: number, bytes: Uint8Array, start: number, end: number): boolean {
    const typeAndFlags = ((bytes[start + 4] ?? 0) << 8) | (bytes[start + 5] ?? 0);
    const at = start + frame.headerBytes;
    const type = typeAndFlags >>> 10;
    switch (type) {
      case frame.typePayload:
        this.#onPayload(id, typeAndFlags, this.#viewPayload(typeAndFlags, bytes, at, end));
        return true;
      case frame.typeRequestResponse:
      case frame.typeRequestFnf:
        this.#onRequest(id, typeAndFlags, 1, this.#viewPayload(typeAndFlags, bytes, at, end));
        return true;
      case frame.typeRequestStream:
      case frame.typeRequestChannel:
        if (end - at < 4) this.#host.onMalformed();
        else {
          this.#onRequest(
            id,
            typeAndFlags,
            frame.readI32(bytes, at),
            this.#viewPayload(typeAndFlags, bytes, at + 4, end),
          );
        }
        return true;
      case frame.typeRequestN:
        if (end - at < 4) this.#host.onMalformed();
        else this.#onRequestN(id, frame.readI32(bytes, at));
        return true;
      case frame.typeCancel:
        this.#findOrCountLate(id)?.onCancel();
        return true;
      case frame.typeError:
        if (end - at < 4) this.#host.onMalformed();
        else this.#onError(id, frame.readI32(bytes, at), bytes.slice(at + 4, end));
        return true;
      default:
        return this.#onExtension(id, type, bytes.subarray(at, end));
    }
  }

  /**
   * Handles an extension frame. The only known one announces the total length of a fragmented payload, and is valid
   * only after the first fragment.
   */
  #onExtension(id: number, type: number, body: Uint8Array): boolean {
    if (type !== frame.typeExt || body.length < 8) return false;
    if (frame.readI32(body, 0) !== frame.extendedTypeLength) return false;
    const stream = this.#streams.find(id);
    return stream !== undefined && this.#assemblies.announce(stream, frame.readI32(body, 4));
  }

  /**
   * Points the shared view at the metadata and data of a frame. Returns `undefined` if the metadata is longer than the
   * frame.
   */
  #viewPayload(typeAndFlags: number, bytes: Uint8Array, at: number, end: number): PayloadView | undefined {
    if ((typeAndFlags & frame.flagMetadata) === 0) return this.#host.view.set(bytes, at, at, end);
    if (end - at < frame.metadataLengthBytes) return undefined;
    const dataStart = at + frame.metadataLengthBytes + frame.readU24(bytes, at);
    return dataStart > end ? undefined : this.#host.view.set(bytes, at + frame.metadataLengthBytes, dataStart, end);
  }

  /**
   * Handles a metadata length that exceeds the frame. The connection ends, unless the frame may be ignored (Metadata
   * Optional Header).
   */
  #onLongMetadata(typeAndFlags: number): void {
    this.#host.onMalformed();
    if ((typeAndFlags & frame.flagIgnore) !== 0) return;
    this.#host.shut(frame.connectionErrorCodes.connectionError, 'metadata is longer than its frame');
  }

  #onPayload(id: number, flags: number, view: PayloadView | undefined): void {
    const pending = this.#streams.findPending(id);
    if (pending !== undefined && view !== undefined && this.#isSingleFrameResponse(flags, view)) {
      this.#completePending(pending, view);
      return;
    }
    const stream = this.#findOrCountLate(id);
    if (stream === undefined) return;
    if (view === undefined) {
      this.#onLongMetadata(flags);
      return;
    }
    // F (more fragments follow) does not count together with C (complete): "A PAYLOAD with both F and C flags set
    // implicitly ignores the F flag" (Handling the Unexpected, 8).
    const hasMoreFragments = (flags & frame.flagFollows) !== 0 && (flags & frame.flagComplete) === 0;
    if (stream.assembly === undefined && !hasMoreFragments) {
      if (view.metadataLength > this.#metadataMaxBytes) this.#refuse(stream, 'too-large');
      else stream.onPayload(flags, view);
    } else if (stream.assembly === undefined && !stream.isReceiving) this.#host.counters.late += 1;
    else this.#onFragment(stream, flags, hasMoreFragments, view);
  }

  /** True if a payload is a complete response in one frame, as nearly all are. */
  #isSingleFrameResponse(flags: number, view: PayloadView): boolean {
    if (view.metadataLength > this.#metadataMaxBytes || (flags & frame.flagNext) === 0) return false;
    return (flags & (frame.flagFollows | frame.flagComplete)) !== frame.flagFollows;
  }

  #completePending(pending: PendingRequest, view: PayloadView): void {
    // Remove the request first, so that the sink sees a finished stream.
    this.#streams.removePending(pending);
    try {
      pending.sink.onNext(view);
      pending.sink.onComplete();
    } catch (error) {
      this.#host.caught(error);
    }
  }

  #onFragment(stream: RsocketStream, flags: number, hasMoreFragments: boolean, fragment: PayloadView): void {
    const result = this.#assemblies.add(stream, flags, fragment);
    if (result !== 'added') {
      this.#refuse(stream, result);
      return;
    }
    if (hasMoreFragments) return;
    const assembly = this.#assemblies.take(stream);
    if (assembly === undefined) return;
    const view = assembly.toView(this.#host.view);
    if (assembly.type === frame.typePayload) stream.onPayload(assembly.flags, view);
    else this.#dispatchToAcceptor(stream, assembly.flags);
  }

  #refuse(stream: RsocketStream, why: 'too-large' | 'malformed'): void {
    if (why === 'too-large') this.#host.counters.oversize += 1;
    else this.#host.counters.malformed += 1;
    if (why === 'too-large') stream.refuse('too-large', 'the payload or its metadata is too long');
    else stream.refuse('protocol', 'metadata after data');
  }

  #onRequest(id: number, typeAndFlags: number, credit: number, view: PayloadView | undefined): void {
    if (view === undefined) {
      this.#onLongMetadata(typeAndFlags);
      return;
    }
    if (this.#streams.isLocalId(id) || this.#streams.find(id) !== undefined) {
      this.#host.counters.ignored += 1;
      return;
    }
    const type = typeAndFlags >>> 10;
    const refusal = view.metadataLength > this.#metadataMaxBytes ? longRefusal : this.#findRefusal(credit);
    if (refusal !== undefined) {
      if (refusal === longRefusal) this.#host.counters.oversize += 1;
      else this.#host.counters.refused += 1;
      if (type !== frame.typeRequestFnf) this.#host.sendErrorFrame(id, refusal.code, refusal.data);
      return;
    }
    const stream = new RsocketStream(this.#host, id, interactionOf(type), false);
    stream.isSending = type !== frame.typeRequestFnf;
    stream.isReceiving = type === frame.typeRequestChannel;
    stream.sendCredit = credit;
    const hasMoreFragments = (typeAndFlags & frame.flagFollows) !== 0;
    // Only a stream that will get further frames needs a table entry. Its tag, the kind of stream, is 0 until its
    // acceptor is known.
    if (hasMoreFragments || stream.isSending) this.#streams.add(stream, 0);
    if (!hasMoreFragments) {
      this.#dispatchToAcceptor(stream, typeAndFlags);
      return;
    }
    // A channel's requester may set C in the first fragment of its request: it then counts for the whole payload.
    this.#onFragment(stream, typeAndFlags & frame.flagComplete, true, view);
    if (stream.assembly !== undefined) stream.assembly.type = type;
  }

  #dispatchToAcceptor(stream: RsocketStream, flags: number): void {
    try {
      stream.sink = this.#host.accept(stream);
    } catch (error) {
      this.#host.caught(error);
      stream.fail(streamErrorCodes.applicationError, acceptorFailed);
    }
    if (stream.interaction === 'channel' && (flags & frame.flagComplete) !== 0 && stream.isReceiving) {
      stream.onRemoteComplete();
    }
    // A fire-and-forget request in fragments was in the table only for its fragments.
    this.#host.releaseIfDone(stream);
  }

  #findRefusal(credit: number): { readonly code: number; readonly data: Uint8Array } | undefined {
    if (credit < 1) return creditRefusal;
    if (this.isRefusing) return leavingRefusal;
    return this.#streams.remoteCount >= this.#options.streamsMax ? fullRefusal : undefined;
  }

  #onRequestN(id: number, count: number): void {
    if (count < 1) this.#host.counters.ignored += 1;
    else this.#findOrCountLate(id)?.onRequestN(count);
  }

  #onError(id: number, code: number, data: Uint8Array): void {
    const stream = this.#findOrCountLate(id);
    if (stream === undefined) return;
    // ERROR may only be sent to a requester, or to the responder of a channel (Stream Sequences and Lifetimes).
    if (stream.isRequester || stream.interaction === 'channel') stream.onError(code, data);
    else this.#host.counters.ignored += 1;
  }

  /** Returns the stream of an id. If it has ended, counts the frame as late and returns `undefined`. */
  #findOrCountLate(id: number): RsocketStream | undefined {
    const stream = this.#streams.find(id);
    if (stream === undefined) this.#host.counters.late += 1;
    return stream;
  }
}

/** The engine, as `Incoming` sees it. */
export interface IncomingHost extends StreamHost {
  /** Passes a request to its acceptor. Throws what the acceptor throws. */
  accept(stream: RsocketStream): StreamSink;
  sendErrorFrame(id: number, code: number, data: Uint8Array): void;
  /** Counts a frame that cannot be read, and ends the connection after too many. */
  onMalformed(): void;
  /** Sends an ERROR and ends the connection. */
  shut(code: number, text: string): void;
}

const acceptorFailed = textToBytes('the acceptor failed');
const creditRefusal = { code: streamErrorCodes.invalid, data: textToBytes('initial request-n must be above 0') };
const longRefusal = {
  code: streamErrorCodes.invalid,
  data: plainErrorBody('too-large', 'the metadata is too long'),
};
const leavingRefusal = { code: streamErrorCodes.rejected, data: textToBytes('this node is leaving') };
const fullRefusal = { code: streamErrorCodes.rejected, data: textToBytes('too many streams') };
