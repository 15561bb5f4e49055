/**
 * Carries bus requests between nodes. `sendRemoteRequest` is the requester's side, and `serveRequestStream` the
 * responder's.
 *
 * A request is one RSocket request-stream: the metadata has the topic and options, the data has the value, and each
 * item is a response. RSocket credit provides backpressure, and the responding node enforces the deadline with its own
 * timer.
 *
 * An error says whether the handler may have run: `not-executed` if the request was never written to the link, and
 * `link-lost` if the link ended afterwards.
 */
import { ignoringSink } from '../../link/machine/ignoring-sink.ts';
import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { after } from '../../../base/clock.ts';
import { type ErrorOrigin, readErrorBody, writeErrorBody } from '../../../base/error-body.ts';
import { ClusterError, type ErrorCode, withoutCode } from '../../../base/errors.ts';
import {
  eventBytesMax,
  receivingGroupsMax,
  headersBytesMax,
  headersMax,
  topicLengthMax,
  wireVersionMin,
} from '../../../base/limits.ts';
import { findTopicError } from '../../../base/topic.ts';
import type { LaneCodec } from '../../../io/codec/api.ts';
import { streamErrorCodes, type IncomingStream, type Link, type StreamFault, type StreamSink } from '../../link/api.ts';
import { noHeaders } from '../event.ts';
import { responseCredit, noResponses, type ResponseSink, type ResponseSource, type BusRequest } from '../responses.ts';

/** Sends a request to another node, and passes its responses to `sink`. */
export function sendRemoteRequest(
  link: Link,
  { codec }: { readonly codec: LaneCodec },
  request: BusRequest,
  sink: ResponseSink,
): ResponseSource {
  const metadata = writeRequest(request, link.peer.wireVersion);
  let data: Uint8Array;
  try {
    data = codec.encode(request.value);
    assertFits(link, 'the request', metadata.length + data.length);
  } catch (error) {
    // A request may have several targets. End only this one, because the responders on this node need no encoding and
    // can still respond.
    sink.onEnd(ClusterError.from(error, 'invalid-value'));
    return noResponses;
  }
  const fail = (error: unknown): void => {
    sink.onEnd(ClusterError.from(error, 'protocol'));
    cancel();
  };
  const stream = link.open(
    {
      kind: 'bus',
      interaction: 'stream',
      metadata,
      data,
      credit: responseCredit,
    },
    {
      onNext: (payload) => {
        try {
          sink.onResponse(codec.decode(payload.data()), noHeaders);
        } catch (error) {
          fail(error);
        }
      },
      onComplete: () => sink.onEnd(undefined),
      onFail: (failure) => sink.onEnd(toError(failure, link.peer.name)),
      onCredit: () => undefined,
      onCancel: () => undefined,
    },
  );
  // Instead of a stream, `open` returns the reason why it could not open one.
  if (typeof stream === 'string') {
    const why = stream === 'down' ? 'its link is down' : 'its link has no free stream';
    sink.onEnd(new ClusterError('not-executed', `${link.peer.name} was not asked: ${why}`));
    return noResponses;
  }
  const cancel = (): void => stream.cancel();
  return { request: (count) => stream.request(count), cancel };
}

export interface ResponderHost {
  readonly clock: Clock;
  readonly codec: LaneCodec;
  /** The node name and options for error messages. */
  readonly origin: ErrorOrigin;
  /** Passes a request to the responders of this node. */
  serve(request: BusRequest, requesterName: string, sink: ResponseSink): ResponseSource;
}

/** Serves a request from a peer. */
export function serveRequestStream(host: ResponderHost, incoming: IncomingStream): StreamSink {
  const { stream, payload } = incoming;
  const requesterName = stream.link.peer.name;
  const refuse = (): StreamSink => {
    const malformed = new ClusterError('protocol', 'the request is malformed');
    stream.fail(streamErrorCodes.invalid, writeErrorBody(malformed, host.origin));
    return ignoringSink;
  };
  const head = readRequest(payload.metadata());
  if (head === undefined) return refuse();
  let value: unknown;
  try {
    value = host.codec.decode(payload.data());
  } catch {
    // A value that cannot be decoded is refused like any other malformed request.
    return refuse();
  }
  return new ResponseStream(host, incoming, { request: { ...head, value }, requesterName });
}

/**
 * Sends the responses to one remote request as credit allows. A few responses of each responder may wait for credit.
 */
class ResponseStream implements StreamSink {
  readonly #host: ResponderHost;
  readonly #stream: IncomingStream['stream'];
  /** The handle through which the local responders get credit for more responses, or are cancelled. */
  readonly #responders: ResponseSource;
  /** Encoded responses that are waiting for credit. */
  readonly #pendingResponses: Uint8Array[] = [];
  readonly #cancelTimer: () => void;
  /** True once the RSocket stream has ended or was cancelled. */
  #isClosed = false;
  /** The outcome of the responders. It is sent after the responses in `#pendingResponses`. */
  #outcome: { readonly error: ClusterError | undefined } | undefined;

  constructor(host: ResponderHost, incoming: IncomingStream, received: { request: BusRequest; requesterName: string }) {
    this.#host = host;
    this.#stream = incoming.stream;
    const { clock } = host;
    this.#cancelTimer = clock.setTimer(after(clock.now(), received.request.timeoutMs), () => this.#timeOut());
    // This comes last, because the request can end synchronously if it has no responder.
    this.#responders = this.#dispatch(received.request, received.requesterName);
  }

  onNext(): void {
    // A request-stream has only one request.
  }

  onComplete(): void {
    // The requester has nothing more to send.
  }

  onFail(): void {
    this.#stop();
  }

  onCredit(): void {
    this.#pump();
  }

  onCancel(): void {
    this.#stop();
  }

  #dispatch(request: BusRequest, requesterName: string): ResponseSource {
    const end = (error: ClusterError | undefined): void => {
      this.#outcome ??= { error };
      this.#pump();
    };
    try {
      return this.#host.serve(request, requesterName, {
        onResponse: (value) => this.#queueResponse(value),
        onEnd: end,
      });
    } catch (error) {
      end(ClusterError.from(error, 'internal'));
      return noResponses;
    }
  }

  #queueResponse(value: unknown): void {
    if (this.#isClosed) return;
    try {
      const data = this.#host.codec.encode(value);
      assertFits(this.#stream.link, 'the answer', data.length);
      this.#pendingResponses.push(data);
    } catch (error) {
      this.#fail(ClusterError.from(error, 'invalid-value'));
    }
    this.#pump();
  }

  /** Fails the request because a response cannot be sent. The error has the reason, and says that the responder ran. */
  #fail({ code, message, details }: ClusterError): void {
    this.#outcome ??= { error: new ClusterError(code, withoutCode(message), { details, ran: true }) };
    this.#responders.cancel();
  }

  #pump(): void {
    if (this.#isClosed) return;
    while (this.#stream.credit > 0) {
      const bytes = this.#pendingResponses.shift();
      if (bytes === undefined) break;
      this.#stream.next(emptyBytes, bytes);
      this.#responders.request(1);
    }
    if (this.#outcome === undefined || this.#pendingResponses.length > 0) return;
    this.#isClosed = true;
    this.#cancelTimer();
    const { error } = this.#outcome;
    if (error === undefined) this.#stream.complete();
    else this.#stream.fail(errorCodeOf(error), writeErrorBody(error, this.#host.origin));
  }

  #timeOut(): void {
    if (this.#isClosed) return;
    const error = new ClusterError('deadline-exceeded', 'the deadline passed');
    this.#stream.fail(streamErrorCodes.canceled, writeErrorBody(error, this.#host.origin));
    this.#stop();
  }

  #stop(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cancelTimer();
    this.#responders.cancel();
  }
}

/** Throws `too-large` for a payload that no peer accepts, which would otherwise end the link. */
function assertFits(link: Link, what: string, bytes: number): void {
  const bytesMax = Math.min(eventBytesMax, link.payloadMaxBytes);
  if (bytes <= bytesMax) return;
  throw new ClusterError('too-large', `${what} takes ${bytes} bytes; at most ${bytesMax} are allowed`);
}

/**
 * Set if the responders that belong to no group should respond too. In each group that the request lists, only one
 * member responds.
 */
const flagIncludesUngrouped = 1;
/**
 * Marks a *probe*, which runs no handler and only checks whether the node serves the topic. It is sent only to a node
 * that has announced a responder for just some topics of a pattern.
 */
const flagProbe = 2;

function writeRequest(request: BusRequest, wireVersion: number): Uint8Array {
  const writer = new ByteWriter(128);
  writer.u8(wireVersion);
  writer.u8((request.plain ? flagIncludesUngrouped : 0) | (request.isProbe === true ? flagProbe : 0));
  writer.text(request.topic);
  writer.varint(Math.max(0, Math.ceil(request.timeoutMs)));
  writer.varint(request.groups.length);
  for (const group of request.groups) writer.text(group);
  writer.text(request.key);
  const headers = Object.entries(request.headers);
  writer.varint(headers.length);
  for (const [name, text] of headers) {
    writer.text(name);
    writer.text(text);
  }
  return writer.take();
}

/**
 * Reads the metadata of a request. Returns `undefined` if it is malformed. String limits are in bytes: a character
 * takes up to 3, and a group name up to 512.
 */
function readRequest(metadata: Uint8Array): Omit<BusRequest, 'value'> | undefined {
  const reader = new ByteReader(metadata);
  const version = reader.u8();
  const flags = reader.u8();
  const topic = reader.text(topicLengthMax * 3);
  const timeoutMs = Math.min(reader.varint(), timeoutMaxMs);
  const groupCount = reader.varint();
  const groups: string[] = [];
  for (let index = 0; index < Math.min(groupCount, receivingGroupsMax) && reader.ok; index += 1) {
    groups.push(reader.text(512));
  }
  const key = reader.text(headersBytesMax);
  const headerCount = reader.varint();
  const headers: [string, string][] = [];
  for (let index = 0; index < Math.min(headerCount, headersMax) && reader.ok; index += 1) {
    headers.push([reader.text(headersBytesMax), reader.text(headersBytesMax)]);
  }
  if (!reader.ok || version < wireVersionMin || findTopicError(topic) !== undefined) return undefined;
  const plain = (flags & flagIncludesUngrouped) !== 0;
  const request = { topic, headers: Object.fromEntries(headers), timeoutMs, groups, plain, key };
  return (flags & flagProbe) === 0 ? request : { ...request, isProbe: true };
}

/** Upper bound for the timeout of a request from another node. */
const timeoutMaxMs = 24 * 60 * 60 * 1000;

/** Error codes of requests that no handler has seen. */
const notExecutedCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>(['overloaded', 'no-responders', 'unauthorized']);

function errorCodeOf(error: ClusterError): number {
  if (error.ran === true) return streamErrorCodes.applicationError;
  return notExecutedCodes.has(error.code) ? streamErrorCodes.rejected : streamErrorCodes.applicationError;
}

function toError(failure: StreamFault, node: string): ClusterError {
  if (failure.kind === 'link') {
    return failure.written
      ? new ClusterError('link-lost', `the link to ${node} ended (${failure.reason}) before it answered`, { node })
      : new ClusterError('not-executed', `the link to ${node} ended (${failure.reason}) before it was asked`, { node });
  }
  const ran = failure.code !== streamErrorCodes.rejected && failure.code !== streamErrorCodes.invalid;
  return readErrorBody({ data: failure.data, node, ran, code: ran ? 'remote' : 'not-executed' });
}
