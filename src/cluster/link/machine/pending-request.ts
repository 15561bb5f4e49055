import type { Link, Stream, StreamSink } from '../api.js';
import { RsocketStream, type StreamHost } from './stream.js';

/**
 * A request that waits for its one answer. It has a third of the size of an `RsocketStream`, because thousands of calls wait at one time, and
 * each garbage collection of young objects copies all of them. It handles only a whole answer. For anything else, such as a fragment or a
 * cancellation, `Streams` replaces it by an `RsocketStream`.
 */
export class PendingRequest implements Stream {
  readonly id: number;
  readonly sink: StreamSink;
  /** See `RsocketStream`. */
  readonly tag: number;
  /** See `RsocketStream`. */
  requestEnd = 0;
  readonly #host: PendingRequestHost;

  constructor(host: PendingRequestHost, id: number, tag: number, sink: StreamSink) {
    this.#host = host;
    this.id = id;
    this.tag = tag;
    this.sink = sink;
  }

  get link(): Link {
    return this.#host.link;
  }

  get credit(): number {
    return 0;
  }

  get isRequestCopied(): boolean {
    return true;
  }

  next(): void {
    // A requester sends nothing after its request.
  }

  nextAndComplete(): void {
    // As above.
  }

  complete(): void {
    // As above.
  }

  request(): void {
    // There is only one answer.
  }

  fail(): void {
    this.cancel();
  }

  cancel(): void {
    this.#host.withdraw(this);
  }

  /** Creates the stream that replaces it. */
  toStream(): RsocketStream {
    const stream = new RsocketStream(this.#host, this.id, 'response', true);
    stream.sink = this.sink;
    stream.granted = 1;
    stream.isReceiving = true;
    stream.requestEnd = this.requestEnd;
    return stream;
  }
}

/** What a pending request needs from the engine. */
export interface PendingRequestHost extends StreamHost {
  /** Cancels the request, unless it is over. */
  withdraw(pending: PendingRequest): void;
}
