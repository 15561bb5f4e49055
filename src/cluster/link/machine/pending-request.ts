import type { Link, Stream, StreamSink } from '../api.ts';
import { RsocketStream, type StreamHost } from './stream.ts';

/**
 * A lightweight stream for a request that waits for its single response. It is a third of the size of an
 * `RsocketStream`, which matters because thousands of calls wait concurrently and each young-generation garbage
 * collection copies them all. It handles only an unfragmented response. For anything else, such as a fragment or a
 * cancellation, `Streams` replaces it with an `RsocketStream`.
 */
export class PendingRequest implements Stream {
  readonly id: number;
  readonly sink: StreamSink;
  /** The first byte of the request's metadata, which names the module of the stream, such as RPC or the bus. */
  readonly tag: number;
  /** Offset in the connection's output at which the request ends. */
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
    // A requester sends nothing after its request.
  }

  complete(): void {
    // A requester's direction is already complete.
  }

  request(): void {
    // There is only one response, so no more credit is needed.
  }

  fail(): void {
    this.cancel();
  }

  cancel(): void {
    this.#host.withdraw(this);
  }

  /** Creates the full stream that replaces this request. */
  toStream(): RsocketStream {
    const stream = new RsocketStream(this.#host, this.id, 'response', true);
    stream.sink = this.sink;
    // The peer may send one item, the response.
    stream.receiveCredit = 1;
    stream.isReceiving = true;
    stream.requestEnd = this.requestEnd;
    return stream;
  }
}

/** The engine, as a pending request sees it. */
export interface PendingRequestHost extends StreamHost {
  /** Cancels the request, unless it has already ended. */
  withdraw(pending: PendingRequest): void;
}
