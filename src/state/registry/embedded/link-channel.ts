import { ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import type { IncomingStream, Link, Stream, StreamSink } from '../../../cluster/link/api.ts';
import type { AcceptChannel, Channel, ChannelListener, DialChannel } from './channel.ts';

const chunkBytes = 0x10_0000;
/** Metadata that marks each chunk of a message except the last. */
const moreFollows = Uint8Array.of(1);
const creditWindow = 1024;
/**
 * Limit on an incoming message and on the send queue; exceeding it closes the channel. It fits a listing of a full
 * registry.
 */
const bytesMax = 0x1000_0000;

/** Returns a dialer that runs each channel over a dedicated link from `dialLink`. */
export function dialOverLinks(clock: Clock, dialLink: (address: string) => Promise<Link>): DialChannel {
  return (address, listener) => {
    const channel = new LinkChannel(clock, () => listener);
    dialLink(address).then(
      (link) => channel.open(link),
      (error: unknown) => channel.terminate(ClusterError.from(error, 'unavailable')),
    );
    return channel;
  };
}

/** Accepts an incoming RSocket stream of the kind `registry` as a channel. */
export function acceptOverLink(clock: Clock, { stream }: IncomingStream, accept: AcceptChannel): StreamSink {
  stream.request(creditWindow);
  return new LinkChannel(clock, accept, stream);
}

/** A `Channel` over an RSocket request-channel stream. Messages are split into chunks, and sent as credit allows. */
class LinkChannel implements Channel, StreamSink {
  readonly #clock: Clock;
  #listener: ChannelListener | undefined;
  #stream: Stream | undefined;
  /** The link, if this side dialed it. It is closed with the channel. */
  #ownLink: Link | undefined;
  #isOpen = true;
  #queue: (readonly [metadata: Uint8Array, chunk: Uint8Array])[] = [];
  #queuedBytes = 0;
  /** The chunks received so far of an incomplete message. */
  #chunks: ByteWriter | undefined;
  #received = 0;

  constructor(clock: Clock, accept: AcceptChannel, stream?: Stream) {
    this.#clock = clock;
    this.#stream = stream;
    this.#listener = accept(this);
  }

  open(link: Link): void {
    this.#ownLink = link;
    const request = { kind: 'registry', interaction: 'channel', metadata: emptyBytes, data: emptyBytes } as const;
    const stream = this.#isOpen ? link.open({ ...request, credit: creditWindow }, this) : 'down';
    // A string is the reason why no stream was opened.
    if (typeof stream === 'string') this.terminate();
    else this.#stream = stream;
  }

  send(message: Uint8Array): void {
    if (!this.#isOpen) return;
    for (let at = 0; at < message.length; at += chunkBytes) {
      const chunk = message.length <= chunkBytes ? message : message.subarray(at, at + chunkBytes);
      this.#queue.push([at + chunkBytes < message.length ? moreFollows : emptyBytes, chunk]);
    }
    this.#queuedBytes += message.length;
    this.onCredit();
    if (this.#queuedBytes > bytesMax) this.terminate();
  }

  close(): void {
    this.#listener = undefined;
    this.terminate();
  }

  /** Ends the channel for any reason. The listener is notified in a later turn, unless `close` has removed it. */
  terminate(error?: ClusterError): void {
    const stream = this.#stream;
    this.#isOpen = false;
    this.#stream = undefined;
    this.#queue = [];
    stream?.complete();
    stream?.cancel();
    this.#clock.afterTurn(() => {
      const listener = this.#listener;
      this.#listener = undefined;
      this.#ownLink?.close('closed');
      listener?.closed(error);
    });
  }

  onNext(payload: PayloadView): void {
    this.#received += 1;
    // Grant more credit each time half of the window is used.
    if (this.#received % (creditWindow / 2) === 0) this.#stream?.request(creditWindow / 2);
    const isLast = payload.metadataLength === 0;
    if (isLast && this.#chunks === undefined) {
      this.#listener?.message(new Uint8Array(payload.data()));
      return;
    }
    const chunks = this.#chunks ?? new ByteWriter();
    chunks.bytes(payload.data());
    this.#chunks = isLast ? undefined : chunks;
    if (chunks.length > bytesMax) this.terminate();
    else if (isLast) this.#listener?.message(chunks.take());
  }

  onCredit(): void {
    while (this.#stream !== undefined && this.#stream.credit > 0) {
      const next = this.#queue.shift();
      if (next === undefined) return;
      this.#queuedBytes -= next[1].length;
      this.#stream.next(...next);
    }
  }

  onComplete(): void {
    this.terminate();
  }

  onFail(): void {
    this.terminate();
  }

  onCancel(): void {
    this.terminate();
  }
}
