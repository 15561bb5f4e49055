/**
 * Serves the calls of clients of ScaleCube Services, a Java microservice library on RSocket. It differs from other
 * RSocket clients in three ways:
 *
 * - The metadata of each payload is a map of headers, in which `q` names the service and the method.
 * - An error is an ordinary last payload with the header `errorType`, from which the client makes its exception.
 * - It never sends fire-and-forget. A one-way call is a request-response whose response is empty.
 *
 * See docs/decisions/0166-scalecube-clients.md.
 */
import { sameBytes } from '../../../base/bytes.ts';
import { plainErrorBody } from '../../../base/error-body.ts';
import { errorText } from '../../../base/errors.ts';
import { errorToStatus } from '../../../base/http-status.ts';
import { headersBytesMax, headersMax } from '../../../base/limits.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { textToBytes } from '../../../base/text.ts';
import {
  type IncomingStream,
  type Link,
  type Stream,
  streamErrorCodes,
  type StreamFault,
  type StreamSink,
} from '../../link/api.ts';
import { ignoringSink } from '../../link/machine/ignoring-sink.ts';
import { compositeMime } from '../../link/stream-kinds.ts';
import type { MethodKind } from '../api.ts';
import { binaryHeaders, jsonHeaders, type ScalecubeHeaders } from '../calling/scalecube-headers.ts';
import { findRoute, isHeader, type RsocketRequest } from '../composite-metadata.ts';
import { readError } from '../remote-error.ts';
import type { ServedMethod } from './registration.ts';

/** A request whose kind depends on its method. */
export interface AdaptingRequest extends RsocketRequest {
  /** Called with the method, after the permission check. Returns the kind of the call if its interaction does not decide. */
  readonly adaptTo?: ((method: ServedMethod) => MethodKind | undefined) | undefined;
}

/** Checks and starts a translated call like that of any other RSocket client. */
type Accept = (incoming: IncomingStream, request: AdaptingRequest) => StreamSink;

const jsonType = 'application/json';
const jsonNull = textToBytes('null');
const openingBrace = 0x7b;

/** The headers that belong to ScaleCube's protocol. A handler gets all others. */
const protocolHeaders: ReadonlySet<string> = new Set(['q', 'dataFormat', 'type', 'dataType', 'propagateDataType']);

/** Accepts a stream that a ScaleCube client has opened. */
export function acceptScalecubeCall(incoming: IncomingStream, accept: Accept): StreamSink {
  const { payload, credit, metadataForm, interaction } = incoming;
  const metadata = payload.metadata();
  // The client's configuration decides the encoding, and SETUP does not name it. Binary headers begin with their count.
  const format = metadata[0] === openingBrace ? jsonHeaders : binaryHeaders;
  const headers = findHeaders(format, metadata);
  const { q: qualifier, dataFormat = jsonType } = headers ?? {};
  if (headers === undefined || qualifier === undefined) {
    // The client is not ScaleCube, but another one that has left the media type of its metadata at the default.
    const text = `expected ScaleCube's header q; other clients must set the metadata type ${compositeMime} in SETUP`;
    incoming.stream.fail(streamErrorCodes.invalid, plainErrorBody('invalid-value', text));
    return ignoringSink;
  }
  const request = toRequest(qualifier, dataFormat, headers);
  const form = { format, qualifier, dataFormat, hasNoNull: false };
  const stream = new ScalecubeStream(incoming.stream, form);
  if (typeof request === 'string') {
    stream.fail(streamErrorCodes.invalid, plainErrorBody('invalid-value', request));
    return stream.toSink(ignoringSink);
  }
  let adaptedKind: MethodKind | undefined;
  const adaptTo = ({ kind, raw }: ServedMethod): MethodKind | undefined => {
    if (interaction !== 'response') return undefined;
    form.hasNoNull = !raw;
    if (kind === 'one-way') adaptedKind = kind;
    return adaptedKind;
  };
  const sink = accept({ interaction, stream, metadataForm, payload, credit }, { ...request, adaptTo });
  // The response to a one-way call says that it was accepted. It does not wait for the handler.
  if (adaptedKind === 'one-way') stream.complete();
  return stream.toSink(sink);
}

function findHeaders(format: ScalecubeHeaders, metadata: Uint8Array): Readonly<Record<string, string>> | undefined {
  try {
    return format.read(metadata);
  } catch {
    // The caller reports malformed headers in the same way as a missing route.
    return undefined;
  }
}

/** Translates the headers of a request. Returns a message if they are invalid. */
function toRequest(
  qualifier: string,
  dataFormat: string,
  all: Readonly<Record<string, string>>,
): RsocketRequest | string {
  const entries = Object.entries(all);
  if (entries.length > headersMax || textToBytes(entries.flat().join('')).length > headersBytesMax) {
    return `a call may have ${headersMax} headers with ${headersBytesMax} bytes in total`;
  }
  // A namespace may have slashes, as in `v1/shop/echo`, and never names an instance. Its service is `v1.shop`.
  const words = qualifier.split('/').filter(Boolean);
  const route = findRoute(`${words.slice(0, -1).join('.')}/${words.at(-1) ?? ''}`);
  if (route === undefined) return `the qualifier must be service/method, not ${qualifier}`;
  const headers = entries.filter(([name]) => !protocolHeaders.has(name));
  const invalid = headers.find(([name]) => !isHeader(name));
  if (invalid !== undefined) return `the name of a header must be short ASCII without spaces or slashes: ${invalid[0]}`;
  // For ScaleCube this media type means Java serialization, and not raw bytes.
  const dataType = dataFormat === 'application/octet-stream' ? 'application/x-java-serialized-object' : dataFormat;
  return { route, dataType, headers: headers.length === 0 ? undefined : Object.fromEntries(headers) };
}

/** How the responses to one request are written. */
interface ResponseForm {
  readonly format: ScalecubeHeaders;
  readonly qualifier: string;
  readonly dataFormat: string;
  /** True if `undefined` and `null` are sent as no value, which is an empty `Mono`. A `Mono` cannot hold `null`. */
  readonly hasNoNull: boolean;
}

/** The responder's side of a stream. It adds ScaleCube's headers to each payload, and sends a failure as a payload. */
class ScalecubeStream implements Stream {
  readonly #stream: Stream;
  readonly #form: ResponseForm;
  readonly #metadata: Uint8Array;
  #isEnded = false;
  /** An error that waits for credit, which it needs like any other payload. */
  #pendingError: { readonly metadata: Uint8Array; readonly data: Uint8Array } | undefined;

  constructor(stream: Stream, form: ResponseForm) {
    this.#stream = stream;
    this.#form = form;
    this.#metadata = form.format.write({ q: form.qualifier, dataFormat: form.dataFormat });
  }

  get link(): Link {
    return this.#stream.link;
  }

  get credit(): number {
    return this.#isEnded ? 0 : this.#stream.credit;
  }

  next(_metadata: Uint8Array, data: Uint8Array): void {
    if (!this.#isEnded) this.#stream.next(this.#metadata, data);
  }

  nextAndComplete(_metadata: Uint8Array, data: Uint8Array): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (this.#form.hasNoNull && (data.length === 0 || sameBytes(data, jsonNull))) this.#stream.complete();
    else this.#stream.nextAndComplete(this.#metadata, data);
  }

  complete(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#stream.complete();
  }

  fail(code: number, data: Uint8Array): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    const error = readError({ code, data }, this.#form.qualifier);
    const status = errorToStatus(error);
    this.#pendingError = {
      metadata: this.#form.format.write({
        q: this.#form.qualifier,
        dataFormat: jsonType,
        errorType: String(statusToErrorType(status)),
        // The client's class for the data has only two fields, so the details travel in a header.
        'scalebus-error': JSON.stringify({ code: error.code, details: error.details }),
      }),
      data: textToBytes(JSON.stringify({ errorCode: status, errorMessage: errorText(error) })),
    };
    this.#sendError();
  }

  request(count: number): void {
    if (!this.#isEnded) this.#stream.request(count);
  }

  cancel(): void {
    this.#stream.cancel();
  }

  /** Returns the listener for the client's frames. It passes them to `sink` until the response has ended. */
  toSink(sink: StreamSink): StreamSink {
    const current = (): StreamSink => (this.#isEnded ? ignoringSink : sink);
    return {
      onNext: (payload: PayloadView) => current().onNext(payload),
      onComplete: () => current().onComplete(),
      onFail: (failure: StreamFault) => current().onFail(failure),
      onCancel: () => current().onCancel(),
      onCredit: () => (this.#isEnded ? this.#sendError() : sink.onCredit()),
    };
  }

  #sendError(): void {
    const error = this.#pendingError;
    if (error === undefined || this.#stream.credit === 0) return;
    this.#pendingError = undefined;
    this.#stream.nextAndComplete(error.metadata, error.data);
    // An ERROR frame would also have ended the client's direction of a channel.
    this.#stream.cancel();
  }
}

/** Chooses among the client's exceptions: 400 is bad request, 403 forbidden, 503 unavailable and 500 internal. */
function statusToErrorType(status: number): number {
  if (status === 429 || status === 503) return 503;
  if (status >= 500) return 500;
  return status === 403 ? 403 : 400;
}
