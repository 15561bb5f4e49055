/**
 * Adapts outgoing calls to servers of ScaleCube Services, a Java microservice library on RSocket that has its own
 * conventions for routing and errors.
 */
import { errorText, readField } from '../../../base/errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { type Link, type Links, streamErrorCodes, type StreamRequest, type StreamSink } from '../../link/api.ts';
import type { CallRoutes } from './calling-context.ts';
import type { ForeignRoute } from './foreign-routes.ts';
import type { ScalecubeHeaders } from './scalecube-headers.ts';

/** Writes the metadata of calls to ScaleCube services. The header `q` names the method. */
export function createScalecubeRoutes(route: ForeignRoute, format: ScalecubeHeaders): CallRoutes {
  return {
    forget: () => undefined,
    write: (_target, _link, { service, name, codec }, { headers }) =>
      format.write({ ...headers, q: route(service, name), dataFormat: codec.name }),
  };
}

/**
 * ScaleCube sends an error as an ordinary response with the header `errorType`. This wraps `links`, whose only link is
 * `inner`, so that such a response fails the stream.
 */
export function withScalecubeErrors(links: Links, inner: Link, format: ScalecubeHeaders): Links {
  const link: Link = {
    id: inner.id,
    peer: inner.peer,
    payloadMaxBytes: inner.payloadMaxBytes,
    get up() {
      return inner.up;
    },
    get bufferedBytes() {
      return inner.bufferedBytes;
    },
    open: (request, sink) => open(inner, request, sink, format),
    close: (reason) => inner.close(reason),
  };
  return {
    self: links.self,
    links: () => links.links().map(() => link),
    findLink: (name) => (links.findLink(name) === undefined ? undefined : link),
    listen: (listener) => links.listen((event) => listener({ ...event, link })),
    serve: (kind, accept) => links.serve(kind, accept),
    exchange: (request, done) => links.exchange(request, done),
  };
}

function open(
  link: Link,
  request: StreamRequest,
  sink: StreamSink,
  format: ScalecubeHeaders,
): ReturnType<Link['open']> {
  let hasFailed = false;
  const stream = link.open(request, {
    onNext(payload) {
      const error = findError(payload, format);
      if (error === undefined) {
        sink.onNext(payload);
        return;
      }
      hasFailed = true;
      // `link.open` returns a string, the reason, if it could not open a stream.
      if (typeof stream !== 'string') stream.cancel();
      sink.onFail({
        kind: 'remote',
        code: streamErrorCodes.applicationError,
        data: textToBytes(JSON.stringify(error)),
      });
    },
    onComplete() {
      if (!hasFailed) sink.onComplete();
    },
    onFail: (error) => sink.onFail(error),
    onCredit: () => sink.onCredit(),
    onCancel: () => sink.onCancel(),
  });
  return stream;
}

/** If a response is a ScaleCube error, returns it in the format that nodes send. */
function findError(payload: PayloadView, format: ScalecubeHeaders): object | undefined {
  try {
    const { errorType } = format.read(payload.metadata());
    if (errorType === undefined) return undefined;
    const body: unknown = JSON.parse(bytesToText(payload.data()));
    const details = { errorType: Number(errorType), errorCode: readField(body, 'errorCode') };
    return { message: readField(body, 'errorMessage'), details };
  } catch (cause) {
    return { code: 'protocol', message: `the response is malformed (${errorText(cause)}); check the option metadata` };
  }
}
