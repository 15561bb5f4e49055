/**
 * The responding side of the adapter for the rsocket-js library, an alternative to the built-in RSocket engine. It
 * turns each request of a peer, which the library handles as a `Single` or a `Flowable`, into a stream of this package.
 */
import type { Flowable, Single } from 'rsocket-flowable';
import { emptyBytes } from '../../base/bytes.ts';
import type { Interaction } from './api.ts';
import type { JsResponder, RsocketJs } from './rsocket-js-module.ts';
import { toStreamFailure } from './rsocket-js-requester.ts';
import type { JsPayload, JsSubscriber, JsSubscription, RsocketJsStream } from './rsocket-js-stream.ts';

/**
 * Passes a request to the module that serves its kind, and connects the stream to the library's subscriber and
 * subscription.
 */
export type BeginStream = (interaction: Interaction, payload: JsPayload, endpoints: JsEndpoints) => RsocketJsStream;

/**
 * The library's objects for a stream that a peer opened: the subscriber for this side's items, and the subscription to
 * the peer's items.
 */
export interface JsEndpoints {
  readonly outgoingSubscriber?: JsSubscriber;
  readonly incomingSubscription?: JsSubscription | undefined;
  /** Initial number of items that may be sent. */
  readonly credit: number;
}

/** Creates the responder that the library calls when a peer opens streams. */
export function createJsResponder(js: RsocketJs, begin: BeginStream): JsResponder {
  const { Flowable: FlowableClass, Single: SingleClass } = js.flowable;
  return {
    fireAndForget: (payload) => void begin('fire-and-forget', payload, { credit: 0 }),
    requestResponse: (payload): Single<JsPayload> =>
      new SingleClass<JsPayload>((subject) => {
        const outgoingSubscriber: JsSubscriber = {
          onComplete: (response) => subject.onComplete(response ?? {}),
          onError: (error) => subject.onError(error),
        };
        let stream: RsocketJsStream | undefined;
        subject.onSubscribe(() => stream?.onCancel());
        stream = begin('response', payload, { outgoingSubscriber, credit: 1 });
      }),
    requestStream: (payload): Flowable<JsPayload> =>
      new FlowableClass<JsPayload>((subscriber) => {
        let stream: RsocketJsStream | undefined;
        subscriber.onSubscribe({
          request: (count) => {
            if (stream === undefined) {
              stream = begin('stream', payload, { outgoingSubscriber: subscriber, credit: count });
            } else stream.onRequestN(count);
          },
          cancel: () => stream?.onCancel(),
        });
      }),
    requestChannel: (payloads): Flowable<JsPayload> => channelOf(js, begin, payloads),
  };
}

/**
 * Serves a channel. Its first item is the request, so the stream begins only after the peer has granted credit and that
 * item has arrived.
 */
function channelOf(js: RsocketJs, begin: BeginStream, payloads: Flowable<JsPayload>): Flowable<JsPayload> {
  return new js.flowable.Flowable<JsPayload>((subscriber) => {
    let stream: RsocketJsStream | undefined;
    const start = (credit: number): void => {
      let incomingSubscription: RsocketJsStream['incomingSubscription'];
      payloads.subscribe({
        onSubscribe: (subscription) => {
          incomingSubscription = subscription;
          subscription.request(1);
        },
        onNext: (item) => {
          if (stream === undefined) {
            stream = begin('channel', item, { outgoingSubscriber: subscriber, incomingSubscription, credit });
          } else stream.onItem(item.metadata ?? emptyBytes, item.data ?? emptyBytes, false);
        },
        onComplete: () => stream?.onComplete(),
        onError: (error) => stream?.onError(toStreamFailure(error)),
      });
    };
    let isStarted = false;
    subscriber.onSubscribe({
      request: (count) => {
        if (isStarted) {
          stream?.onRequestN(count);
          return;
        }
        isStarted = true;
        start(count);
      },
      cancel: () => stream?.onCancel(),
    });
  });
}
