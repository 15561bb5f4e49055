import { emptyBytes } from '../../../base/bytes.ts';
import type { ErrorOrigin } from '../../../base/error-body.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { Stream, StreamFault, StreamSink } from '../../link/api.ts';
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
    // `true`: the handler may have run.
    const { code, data } = writeError(error, true, this.#shared.origin);
    this.stream?.fail(code, data);
  }

  cancel(): void {
    this.stream?.cancel();
    this.stream?.complete();
  }

  onNext(payload: PayloadView): void {
    try {
      this.#listener.onItem(decodeData(this.#codec, payload));
    } catch (cause) {
      this.cancel();
      this.#listener.failed({ error: ClusterError.from(cause, 'protocol'), notExecuted: false, peerFailed: false });
    }
  }

  onComplete(): void {
    this.#listener.ended();
    // The response is complete, so the handler needs no more items from the caller.
    this.stream?.complete();
  }

  onFail(streamError: StreamFault): void {
    this.#listener.failed(toFailedAttempt(streamError, this.#node, this.#shared.findCloseReason?.()));
  }

  onCredit(): void {
    this.#listener.onCreditGranted();
  }

  onCancel(): void {
    this.#listener.onInputCancelled();
  }
}
