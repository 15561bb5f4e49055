import { assert } from '../../src/base/assert.ts';
import type { Clock } from '../../src/base/clock.ts';
import { after, type MonotonicMs } from '../../src/base/clock.ts';
import { payloadBytesMax } from '../../src/base/limits.ts';
import { PayloadView } from '../../src/base/payload-view.ts';
import type {
  Interaction,
  Link,
  LinkEndReason,
  LinkPeer,
  Stream,
  StreamAcceptor,
  StreamFault,
  StreamKind,
  StreamRequest,
  StreamSink,
} from '../../src/cluster/link/api.ts';
import { streamErrorCodes } from '../../src/cluster/link/api.ts';

/** The clock, limits and network conditions that both ends of a link share. */
export interface LinkConditions {
  readonly clock: Clock;
  /** Largest number of open streams at one end. */
  readonly streamsMax: number;
  /** Number of bytes in transit above which each `credit` is 0. */
  readonly highWaterBytes: number;
  /** Delay from one node to another, read for each flush. */
  delayMs(from: string, to: string): number;
  /** True while the link is cut. Data that is sent is held until the cut ends. */
  isCut(from: string, to: string): boolean;
  /** True while the sender's buffer counts as full. */
  isCongested(from: string, to: string): boolean;
  /** Called once for each end, after its streams ended. */
  ended(link: MemoryLink, reason: LinkEndReason): void;
}

/** The node that owns one end of a link. */
export interface MemoryLinkOwner {
  readonly name: string;
  findAcceptor(kind: StreamKind): StreamAcceptor | undefined;
  /** Removes a link that has ended, and notifies the listeners if they were notified of its start. */
  onLinkDown(link: Link, reason: LinkEndReason): void;
}

type Frame =
  | { readonly kind: 'open'; readonly id: number; readonly request: StreamRequest }
  | {
      readonly kind: 'next';
      readonly id: number;
      readonly metadata: Uint8Array;
      readonly data: Uint8Array;
      readonly last: boolean;
    }
  | { readonly kind: 'complete'; readonly id: number }
  | { readonly kind: 'fail'; readonly id: number; readonly code: number; readonly data: Uint8Array }
  | { readonly kind: 'request'; readonly id: number; readonly count: number }
  | { readonly kind: 'cancel'; readonly id: number };

/**
 * One end of an in-memory link, which replaces the RSocket connection between two nodes. `MemoryLinks` creates the ends
 * in pairs, so that modules above links can be tested without sockets or encoded frames. A link multiplexes streams.
 * Each side of a stream has a sink, which is the callbacks that receive its items, and credit, which is the number of
 * items that it may send.
 *
 * An end is up until `end` is called, and never comes up again. Frames are collected in `#unflushed`, flushed after the
 * current turn of the event loop, and delivered in order after the link's delay. During a cut, which is a simulated
 * network partition, they wait in `#held`.
 *
 * The class enforces the contract of `Link`: sending without credit throws, borrowed bytes are overwritten after the
 * callback, and a request that was not flushed when the link ended counts as not written.
 */
export class MemoryLink implements Link {
  readonly id: number;
  readonly peer: LinkPeer;
  readonly owner: MemoryLinkOwner;
  readonly payloadMaxBytes: number = payloadBytesMax;
  readonly #conditions: LinkConditions;
  readonly #streams = new Map<number, MemoryStream>();
  readonly #view = new PayloadView();
  #other: MemoryLink | undefined;
  #nextStreamId: number;
  #up = true;
  #unflushed: Frame[] = [];
  /** True while a flush is scheduled. */
  #flushing = false;
  /** Frames that were flushed during a cut, and wait for `release`. */
  #held: Frame[] = [];
  /** Delivery time of the latest batch of frames. It never decreases. */
  #lastArrival: MonotonicMs;
  /** Size of the frames that were sent and are not delivered yet. */
  #bufferedBytes = 0;
  /** True from the start of a congestion until the streams have been offered credit again. */
  #wasCongested = false;
  /** Number of items that the peer sent without credit. Tests require 0. */
  violations = 0;

  constructor(id: number, peer: LinkPeer, node: MemoryLinkOwner, conditions: LinkConditions) {
    this.id = id;
    this.peer = peer;
    this.owner = node;
    this.#conditions = conditions;
    this.#nextStreamId = 1;
    this.#lastArrival = conditions.clock.now();
  }

  /** Connects two ends. The streams of the dialer have odd ids. */
  static join(dialer: MemoryLink, acceptor: MemoryLink): void {
    dialer.#other = acceptor;
    acceptor.#other = dialer;
    acceptor.#nextStreamId = 2;
  }

  get up(): boolean {
    return this.#up;
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  /** Open streams at this end. */
  get streamCount(): number {
    return this.#streams.size;
  }

  get congested(): boolean {
    return (
      this.#bufferedBytes > this.#conditions.highWaterBytes ||
      this.#conditions.isCongested(this.owner.name, this.peer.name)
    );
  }

  open(request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full' {
    if (!this.#up) return 'down';
    if (this.#streams.size >= this.#conditions.streamsMax) return 'full';
    assert(request.interaction === 'fire-and-forget' || request.credit >= 1, 'a request to allow at least one item');
    const id = this.#nextStreamId;
    this.#nextStreamId += 2;
    const stream = new MemoryStream(this, id, request.interaction, 'requester');
    stream.sink = sink;
    stream.peerCredit = request.interaction === 'response' ? 1 : request.credit;
    if (request.interaction !== 'fire-and-forget') this.#streams.set(id, stream);
    this.send({ kind: 'open', id, request });
    return stream;
  }

  close(reason: LinkEndReason): void {
    this.end(reason);
    this.#other?.end(reason === 'stopped' ? 'closed' : reason);
  }

  /** Ends only this end of the link. The other end needs a separate call. */
  end(reason: LinkEndReason): void {
    if (!this.#up) return;
    this.#up = false;
    const unwritten = new Set<number>();
    for (const frame of this.#unflushed) if (frame.kind === 'open') unwritten.add(frame.id);
    this.#unflushed = [];
    this.#held = [];
    this.#conditions.clock.afterTurn(() => {
      const open = [...this.#streams.values()];
      this.#streams.clear();
      for (const stream of open) {
        stream.endWithError({ kind: 'link', reason, written: !unwritten.has(stream.id) });
      }
      this.#conditions.ended(this, reason);
    });
  }

  /** Delivers the frames that were held during a cut. */
  release(): void {
    const held = this.#held;
    this.#held = [];
    if (held.length > 0) this.#dispatch(held);
  }

  /** Notifies streams that wait for credit, if the buffer has space again. */
  checkCongestion(): void {
    if (this.congested) {
      this.#wasCongested = true;
      return;
    }
    if (!this.#wasCongested) return;
    this.#wasCongested = false;
    for (const stream of this.#streams.values()) stream.offerCredit();
  }

  send(frame: Frame): void {
    if (!this.#up) return;
    this.#bufferedBytes += frameBytes(frame);
    this.#unflushed.push(frame);
    if (this.congested) this.#wasCongested = true;
    if (this.#flushing) return;
    this.#flushing = true;
    this.#conditions.clock.afterTurn(() => this.#flush());
  }

  remove(stream: MemoryStream): void {
    this.#streams.delete(stream.id);
  }

  #flush(): void {
    this.#flushing = false;
    const frames = this.#unflushed;
    this.#unflushed = [];
    if (!this.#up || frames.length === 0) return;
    if (this.#conditions.isCut(this.owner.name, this.peer.name)) {
      for (const frame of frames) this.#held.push(frame);
    } else {
      this.#dispatch(frames);
    }
  }

  #dispatch(frames: readonly Frame[]): void {
    const clock = this.#conditions.clock;
    const due = after(clock.now(), this.#conditions.delayMs(this.owner.name, this.peer.name));
    // Frames arrive in order, even if the delay has decreased.
    this.#lastArrival = due > this.#lastArrival ? due : this.#lastArrival;
    clock.setTimer(this.#lastArrival, () => {
      for (const frame of frames) this.#bufferedBytes -= frameBytes(frame);
      const other = this.#other;
      for (const frame of frames) if (other?.up === true && this.#up) other.#receive(frame);
      this.checkCongestion();
    });
  }

  #receive(frame: Frame): void {
    if (frame.kind === 'open') {
      this.#accept(frame.id, frame.request);
      return;
    }
    const stream = this.#streams.get(frame.id);
    if (stream === undefined) return;
    switch (frame.kind) {
      case 'next':
        if (stream.peerCredit <= 0) this.violations += 1;
        stream.peerCredit -= 1;
        this.#withBorrowedPayload(frame.metadata, frame.data, (view) => stream.receive(view, frame.last));
        return;
      case 'complete':
        stream.receiveComplete();
        return;
      case 'fail':
        this.#streams.delete(frame.id);
        stream.endWithError({ kind: 'remote', code: frame.code, data: frame.data });
        return;
      case 'request':
        stream.grant(frame.count);
        return;
      case 'cancel':
        stream.receiveCancel();
    }
  }

  #accept(id: number, request: StreamRequest): void {
    const stream = new MemoryStream(this, id, request.interaction, 'responder');
    stream.sendCredit = request.interaction === 'response' ? 1 : request.credit;
    if (request.interaction !== 'fire-and-forget') this.#streams.set(id, stream);
    const accept = this.owner.findAcceptor(request.kind);
    if (accept === undefined) {
      stream.fail(streamErrorCodes.rejected, new Uint8Array(0));
      return;
    }
    // A `stock` peer is a plain RSocket client, which uses the standard composite metadata.
    const metadataForm = this.peer.role === 'stock' ? 'composite' : 'scalebus';
    this.#withBorrowedPayload(request.metadata, request.data, (payload) => {
      const credit = stream.sendCredit;
      const { interaction } = request;
      stream.sink = accept({ interaction, stream, metadataForm, payload, credit });
    });
  }

  /**
   * Passes a copy of the payload to `use` and then overwrites it, so that code that retains the borrowed bytes fails.
   */
  #withBorrowedPayload(metadata: Uint8Array, data: Uint8Array, use: (view: PayloadView) => void): void {
    // Pad both ends by one byte, so that code that ignores the offsets of the view fails.
    const bytes = new Uint8Array(metadata.length + data.length + 2);
    bytes.set(metadata, 1);
    bytes.set(data, 1 + metadata.length);
    this.#view.set(bytes, 1, 1 + metadata.length, bytes.length - 1);
    use(this.#view);
    bytes.fill(0xdd);
  }
}

/** Approximates the size of the RSocket frame: a header of 9 bytes, plus 4 for the initial credit of a request. */
function frameBytes(frame: Frame): number {
  if (frame.kind === 'next') return 9 + frame.metadata.length + frame.data.length;
  return frame.kind === 'open' ? 13 + frame.request.metadata.length + frame.request.data.length : 9;
}

/** One side of a stream. */
export class MemoryStream implements Stream {
  readonly link: MemoryLink;
  readonly id: number;
  readonly interaction: Interaction;
  /** Items that this side may still send. */
  sendCredit = 0;
  /** Items that the other side may still send. */
  peerCredit = 0;
  sink: StreamSink | undefined;
  #sending: boolean;
  #receiving: boolean;
  /** True after this side has cancelled. The sink then gets no further callbacks. */
  #muted = false;

  constructor(link: MemoryLink, id: number, interaction: Interaction, side: 'requester' | 'responder') {
    this.link = link;
    this.id = id;
    this.interaction = interaction;
    const hasResponse = interaction !== 'fire-and-forget';
    const both = interaction === 'channel';
    this.#sending = side === 'responder' ? hasResponse : both;
    this.#receiving = side === 'requester' ? hasResponse : both;
  }

  get credit(): number {
    if (!this.#sending || !this.link.up) return 0;
    return this.interaction !== 'response' && this.link.congested ? 0 : this.sendCredit;
  }

  next(metadata: Uint8Array, data: Uint8Array): void {
    this.#sendItem(metadata, data, this.interaction === 'response');
  }

  nextAndComplete(metadata: Uint8Array, data: Uint8Array): void {
    this.#sendItem(metadata, data, true);
  }

  complete(): void {
    if (!this.#sending) return;
    this.link.send({ kind: 'complete', id: this.id });
    this.#stopSending();
  }

  fail(code: number, data: Uint8Array): void {
    if (!this.#sending && !this.#receiving) return;
    this.link.send({ kind: 'fail', id: this.id, code, data });
    this.#sending = false;
    this.#receiving = false;
    this.link.remove(this);
  }

  request(count: number): void {
    assert(count > 0, 'a positive count of items');
    if (!this.#receiving || this.#muted) return;
    this.peerCredit += count;
    this.link.send({ kind: 'request', id: this.id, count });
  }

  cancel(): void {
    if (!this.#receiving) return;
    this.#muted = true;
    this.link.send({ kind: 'cancel', id: this.id });
    this.#stopReceiving();
  }

  receive(view: PayloadView, last: boolean): void {
    if (!this.#receiving) return;
    this.sink?.onNext(view);
    if (last) this.receiveComplete();
  }

  receiveComplete(): void {
    if (!this.#receiving) return;
    this.#stopReceiving();
    this.sink?.onComplete();
  }

  receiveCancel(): void {
    if (!this.#sending) return;
    this.#stopSending();
    if (!this.#muted) this.sink?.onCancel();
  }

  grant(count: number): void {
    const before = this.sendCredit;
    this.sendCredit = Math.min(0x7fff_ffff, before + count);
    if (before === 0) this.offerCredit();
  }

  offerCredit(): void {
    if (this.credit > 0 && !this.#muted) this.sink?.onCredit();
  }

  endWithError(fault: StreamFault): void {
    this.#sending = false;
    this.#receiving = false;
    if (!this.#muted) this.sink?.onFail(fault);
  }

  #sendItem(metadata: Uint8Array, data: Uint8Array, last: boolean): void {
    if (!this.#sending || !this.link.up) return;
    assert(this.credit > 0, 'credit before an item is sent');
    this.sendCredit -= 1;
    this.link.send({ kind: 'next', id: this.id, metadata, data, last });
    if (last) this.#stopSending();
  }

  #stopSending(): void {
    this.#sending = false;
    if (!this.#receiving) this.link.remove(this);
  }

  #stopReceiving(): void {
    this.#receiving = false;
    if (!this.#sending) this.link.remove(this);
  }
}
