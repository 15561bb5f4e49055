import { emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import type { ErrorOrigin } from '../../../base/error-body.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { isLongValue, LongValueQueue } from '../../../io/codec/long-value-queue.ts';
import type { Stream, StreamFault, StreamSink } from '../../link/api.ts';
import { LinkCodec } from '../link-values.ts';
import { checkItemSize } from '../payload-size.ts';
import { decodeData } from '../raw-codec.ts';
import { type FailedAttempt, toFailedAttempt, type ServerEnd, writeError } from '../remote-error.ts';

/**
 * One attempt of a stream or channel call: one try on one instance, over a link to another node or inside this node.
 * `StreamCall` opens a new one for each retry. Credit is the number of items that a side may still send.
 */
export interface StreamAttempt {
  /** Number of items that the caller may send now. */
  readonly credit: number;
  /** Grants the handler credit for `count` more items. */
  request(count: number): void;
  next(value: unknown): void;
  complete(): void;
  /** Ends the attempt because the caller's source failed, and notifies the handler that its input is incomplete. */
  fail(error: ClusterError): void;
  /** Ends the attempt. Its listener gets no further call. */
  cancel(reason: ClusterError): void;
}

/** Receives the events of an attempt. Nothing follows `ended` or `failed`. */
export interface AttemptListener {
  /**
   * True while the reader's buffered items take too much memory. A local handler then has no credit, as behind a full
   * link.
   */
  readonly isFull?: boolean;
  onItem(value: unknown): void;
  ended(): void;
  failed(failure: FailedAttempt): void;
  /** The caller may send more items. */
  onCreditGranted(): void;
  /** The handler's side has cancelled the caller's items. */
  onInputCancelled(): void;
}

interface AttemptContext {
  readonly clock: Clock;
  readonly origin: ErrorOrigin;
  /** For a client of a single RSocket server: returns the server's reason for closing the connection. */
  readonly findCloseReason?: (() => ServerEnd | undefined) | undefined;
}

/** An attempt whose handler is on another node. The `on…` methods receive the frames of its RSocket stream. */
export class LinkAttempt implements StreamAttempt, StreamSink {
  readonly #listener: AttemptListener;
  readonly #codec: Codec;
  readonly #node: string;
  readonly #shared: AttemptContext;
  /**
   * Decodes large items over several turns of the event loop. Created for the first such item; all later events go
   * through it, to preserve their order.
   */
  #longValueQueue: LongValueQueue | undefined;
  /** Set once, right after the stream was opened. */
  stream: Stream | undefined;

  constructor(listener: AttemptListener, codec: Codec, node: string, shared: AttemptContext) {
    this.#listener = listener;
    this.#codec = codec;
    this.#node = node;
    this.#shared = shared;
  }

  get credit(): number {
    return this.stream?.credit ?? 0;
  }

  request(count: number): void {
    this.stream?.request(count);
  }

  next(value: unknown): void {
    if (this.stream === undefined) return;
    const data = this.#codec.encode(value);
    checkItemSize(this.stream, 'an item of a channel', data);
    this.stream.next(emptyBytes, data);
  }

  complete(): void {
    this.stream?.complete();
  }

  fail(error: ClusterError): void {
    this.#longValueQueue?.close();
    // `true`: the handler may have run.
    const { code, data } = writeError(error, true, this.#shared.origin);
    this.stream?.fail(code, data);
  }

  cancel(): void {
    this.#longValueQueue?.close();
    this.stream?.cancel();
    this.stream?.complete();
  }

  onNext(payload: PayloadView): void {
    const codec = this.#codec;
    if (isLongValue(payload) && codec instanceof LinkCodec) this.#longValueQueue ??= this.#openQueue(codec);
    if (this.#longValueQueue !== undefined) {
      this.#longValueQueue.add(payload);
      return;
    }
    try {
      this.#listener.onItem(decodeData(codec, payload));
    } catch (cause) {
      this.#failAttempt(cause);
    }
  }

  onComplete(): void {
    if (this.#longValueQueue === undefined) this.#end();
    else this.#longValueQueue.after(() => this.#end());
  }

  onFail(streamError: StreamFault): void {
    const failure = toFailedAttempt(streamError, this.#node, this.#shared.findCloseReason?.());
    if (this.#longValueQueue === undefined) this.#listener.failed(failure);
    else this.#longValueQueue.after(() => this.#listener.failed(failure));
  }

  onCredit(): void {
    this.#listener.onCreditGranted();
  }

  onCancel(): void {
    this.#listener.onInputCancelled();
  }

  #openQueue(codec: LinkCodec): LongValueQueue {
    const take = (value: unknown): void => {
      try {
        this.#listener.onItem(value);
      } catch (cause) {
        this.#failAttempt(cause);
      }
    };
    return new LongValueQueue(this.#shared.clock, codec, { onValue: take, fail: (cause) => this.#failAttempt(cause) });
  }

  #end(): void {
    this.#listener.ended();
    // The response is complete, so the handler needs no more items from the caller.
    this.stream?.complete();
  }

  #failAttempt(cause: unknown): void {
    this.cancel();
    this.#listener.failed({ error: ClusterError.from(cause, 'protocol'), notExecuted: false, peerFailed: false });
  }
}
