import { ignoringSink } from './machine/ignoring-sink.ts';
import { assert } from '../../base/assert.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { PayloadView } from '../../base/payload-view.ts';
import { bytesToText } from '../../base/text.ts';
import type { IncomingStream, Interaction, Link, LinkEndReason, Stream, StreamFault, StreamSink } from './api.ts';

/**
 * Adapts a stream of the rsocket-js library to `Stream`, for nodes that use that library instead of the built-in
 * RSocket engine. The outgoing direction is a subscriber of the library, and the incoming one a subscription. `sink` is
 * the listener through which the user of the stream gets its items and its end.
 */
export class RsocketJsStream implements Stream, IncomingStream {
  readonly interaction: Interaction;
  readonly isRequester: boolean;
  /** The kind byte of the request, which names the module of the stream, such as RPC or the bus. */
  tag = 0;
  sink: StreamSink = ignoringSink;
  payload: PayloadView = new PayloadView();
  isSending = false;
  isReceiving = false;
  /** Items that the peer has requested and this side has not sent yet. */
  sendCredit = 0;
  /**
   * Offset in the connection's output at which the request ends. The request counts as written once the output has
   * reached it.
   */
  requestEnd = 0;
  /** The library's subscriber, to which this side's items are sent. */
  outgoingSubscriber: JsSubscriber | undefined;
  /** The library's subscription to the peer's items. */
  incomingSubscription: JsSubscription | undefined;
  readonly #host: RsocketJsHost;
  #isRegistered = true;

  constructor(host: RsocketJsHost, interaction: Interaction, isRequester: boolean) {
    this.#host = host;
    this.interaction = interaction;
    this.isRequester = isRequester;
    const isOneWay = interaction === 'fire-and-forget';
    this.isSending = interaction === 'channel' || (!isRequester && !isOneWay);
    this.isReceiving = interaction === 'channel' || (isRequester && !isOneWay);
  }

  get link(): Link {
    return this.#host.link;
  }

  get stream(): Stream {
    return this;
  }

  get metadataForm(): 'scalebus' | 'composite' {
    return this.#host.metadataForm;
  }

  get credit(): number {
    if (!this.isSending || this.sendCredit === 0) return 0;
    if (this.interaction === 'response' || !this.#host.isChoked) return this.sendCredit;
    this.#host.waitForCredit(this);
    return 0;
  }

  next(metadata: Uint8Array, data: Uint8Array): void {
    this.#send(metadata, data, this.interaction === 'response');
  }

  nextAndComplete(metadata: Uint8Array, data: Uint8Array): void {
    this.#send(metadata, data, true);
  }

  complete(): void {
    if (!this.isSending) return;
    this.isSending = false;
    this.outgoingSubscriber?.onComplete(undefined);
    this.releaseIfDone();
  }

  fail(code: number, data: Uint8Array): void {
    if (!this.isSending && !this.isReceiving) return;
    if (this.isRequester && this.interaction !== 'channel') {
      this.cancel();
      return;
    }
    const { outgoingSubscriber: subscriber } = this;
    this.#end();
    subscriber?.onError(this.#host.toError(code, bytesToText(data)));
  }

  request(count: number): void {
    if (this.isReceiving && count >= 1 && this.interaction !== 'response') {
      this.incomingSubscription?.request(Math.floor(count));
    }
  }

  cancel(): void {
    if (!this.isReceiving && !(this.isRequester && this.isSending)) return;
    const { incomingSubscription: subscription } = this;
    this.isReceiving = false;
    if (this.isRequester) this.#end();
    else this.releaseIfDone();
    subscription?.cancel();
  }

  // Called by the library.

  onItem(metadata: Uint8Array, data: Uint8Array, isLast: boolean): void {
    if (!this.isReceiving) return;
    if (isLast) {
      this.isReceiving = false;
      this.releaseIfDone();
    }
    this.#callSink(() => {
      this.sink.onNext(PayloadView.of(metadata, data));
      if (isLast) this.sink.onComplete();
    });
  }

  onComplete(): void {
    if (!this.isReceiving) return;
    this.isReceiving = false;
    this.releaseIfDone();
    this.#callSink(() => this.sink.onComplete());
  }

  onError(failure: StreamFault): void {
    if (!this.isReceiving && !this.isSending) return;
    this.#end();
    this.#callSink(() => this.sink.onFail(failure));
  }

  onCancel(): void {
    if (!this.isSending) return;
    if (this.isRequester) {
      this.isSending = false;
      this.releaseIfDone();
    } else {
      this.#end();
    }
    this.#callSink(() => this.sink.onCancel());
  }

  onRequestN(count: number): void {
    const before = this.sendCredit;
    this.sendCredit = Math.min(before + count, 0x7fff_ffff);
    if (before === 0) this.notifyCredit();
  }

  notifyCredit(): void {
    if (this.credit > 0) this.#callSink(() => this.sink.onCredit());
  }

  /**
   * Fails the stream because its connection ended. `written` is false only if the peer cannot have seen the request.
   */
  onLinkEnd(reason: LinkEndReason, written: boolean): void {
    this.onError({ kind: 'link', reason, written });
  }

  releaseIfDone(): void {
    if (this.isSending || this.isReceiving || !this.#isRegistered) return;
    this.#isRegistered = false;
    this.#host.release(this);
  }

  #send(metadata: Uint8Array, data: Uint8Array, isLast: boolean): void {
    if (!this.isSending) return;
    assert(this.sendCredit > 0, 'credit above 0 before an item is sent');
    this.sendCredit -= 1;
    if (isLast) this.isSending = false;
    const payload = this.#host.toPayload(metadata, data);
    if (this.interaction === 'response') {
      this.outgoingSubscriber?.onComplete(payload);
    } else {
      this.outgoingSubscriber?.onNext?.(payload);
      if (isLast) this.outgoingSubscriber?.onComplete(undefined);
    }
    this.releaseIfDone();
  }

  #end(): void {
    this.isSending = false;
    this.isReceiving = false;
    this.releaseIfDone();
  }

  #callSink(call: () => void): void {
    try {
      call();
    } catch (error) {
      this.#host.caught(error);
      // 0x201 is APPLICATION_ERROR.
      if (this.isSending || this.isReceiving) this.fail(0x201, emptyBytes);
    }
  }
}

/** The engine, as its streams see it. */
export interface RsocketJsHost {
  readonly link: Link;
  readonly metadataForm: 'scalebus' | 'composite';
  /** True under backpressure: streams must not send items. */
  readonly isChoked: boolean;
  /** Registers a stream to be notified when backpressure ends. */
  waitForCredit(stream: RsocketJsStream): void;
  release(stream: RsocketJsStream): void;
  /** Reports an exception of a stream's listener. */
  caught(error: unknown): void;
  toPayload(metadata: Uint8Array, data: Uint8Array): JsPayload;
  toError(code: number, text: string): Error;
}

/** A payload of the library. Metadata MUST be `undefined`, not empty, when there is none. */
export interface JsPayload {
  readonly data?: Uint8Array | undefined;
  readonly metadata?: Uint8Array | undefined;
}

/** A subscriber of a Single (`onComplete` with the payload) or of a Flowable. */
export interface JsSubscriber {
  onNext?(payload: JsPayload): void;
  onComplete(payload: JsPayload | undefined): void;
  onError(error: Error): void;
}

/** A subscription of the library. */
export interface JsSubscription {
  request(count: number): void;
  cancel(): void;
}
