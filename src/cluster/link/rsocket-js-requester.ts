/**
 * The requesting side of the adapter for the rsocket-js library, an alternative to the built-in RSocket engine. It
 * connects a stream that this side opens to the library's reactive types: a subscription to the peer's items, and a
 * subscriber for this side's items.
 */
import type { Flowable } from 'rsocket-flowable';
import { emptyBytes } from '../../base/bytes.ts';
import { textToBytes } from '../../base/text.ts';
import { type StreamFault, streamErrorCodes } from './api.ts';
import type { JsSocket, RsocketJs } from './rsocket-js-module.ts';
import type { JsPayload, RsocketJsStream } from './rsocket-js-stream.ts';

/** The request that opens a stream. */
export interface JsRequest {
  readonly payload: JsPayload;
  /** Initial number of items that the peer may send. */
  readonly credit: number;
}

/** Opens a stream in the library and connects it to `stream`. */
export function openJsStream(js: RsocketJs, socket: JsSocket, stream: RsocketJsStream, request: JsRequest): void {
  const { payload, credit } = request;
  switch (stream.interaction) {
    case 'fire-and-forget':
      socket.fireAndForget(payload);
      return;
    case 'response':
      socket.requestResponse(payload).subscribe({
        onSubscribe: (cancel) => {
          stream.incomingSubscription = { request: () => undefined, cancel };
        },
        onComplete: (response) => stream.onItem(response.metadata ?? emptyBytes, response.data ?? emptyBytes, true),
        onError: (error) => stream.onError(toStreamFailure(error)),
      });
      return;
    case 'stream':
      receiveFrom(socket.requestStream(payload), stream, credit);
      return;
    case 'channel':
      receiveFrom(socket.requestChannel(sourceOf(js, stream, payload)), stream, credit);
  }
}

function receiveFrom(source: Flowable<JsPayload>, stream: RsocketJsStream, credit: number): void {
  source.subscribe({
    onSubscribe: (subscription) => {
      stream.incomingSubscription = subscription;
      subscription.request(credit);
    },
    onNext: (item) => stream.onItem(item.metadata ?? emptyBytes, item.data ?? emptyBytes, false),
    onComplete: () => stream.onComplete(),
    onError: (error) => stream.onError(toStreamFailure(error)),
  });
}

/** The outgoing items of a channel: first the request, then whatever is sent on `stream`. */
function sourceOf(js: RsocketJs, stream: RsocketJsStream, first: JsPayload): Flowable<JsPayload> {
  return new js.flowable.Flowable<JsPayload>((subscriber) => {
    let isFirst = true;
    stream.outgoingSubscriber = subscriber;
    subscriber.onSubscribe({
      request: (count) => {
        const remainingCredit = isFirst ? count - 1 : count;
        if (isFirst) {
          isFirst = false;
          subscriber.onNext(first);
        }
        if (remainingCredit > 0) stream.onRequestN(remainingCredit);
      },
      cancel: () => stream.onCancel(),
    });
  });
}

/** Converts an error of the library, which carries the code and message of the ERROR frame in `source`. */
export function toStreamFailure(error: Error): StreamFault {
  const source: unknown = Reflect.get(error, 'source');
  const code: unknown = typeof source === 'object' && source !== null ? Reflect.get(source, 'code') : undefined;
  const message: unknown = typeof source === 'object' && source !== null ? Reflect.get(source, 'message') : undefined;
  return {
    kind: 'remote',
    code: typeof code === 'number' ? code : streamErrorCodes.applicationError,
    data: textToBytes(typeof message === 'string' ? message : error.message),
  };
}
