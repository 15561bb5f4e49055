import { type ByteReader, keptBytesMax } from '../../../base/bytes.js';
import { after, type Clock } from '../../../base/clock.js';
import { recordKind } from '../machine/bus-frame.js';
import { ackEventsMax } from '../machine/receive-window.js';
import { SendWindow, type NumberRange, type SendWindowLimits } from '../machine/send-window.js';
import type { Link, StreamFault } from '../../link/api.js';
import { LaneConfirms } from './lane-confirms.js';
import { writeHello } from './lane-hello.js';
import { LaneFrames } from './lane-frames.js';
import { LaneLoad } from './lane-load.js';
import { LaneStream, type LaneStreamOwner } from './lane-stream.js';
import type { OutEvent } from './out-event.js';
import { StuckWatch } from './stuck-watch.js';
import { WrittenWatch } from './written-watch.js';

/** What a lane needs from its owner. */
export interface OutLaneHost {
  readonly clock: Clock;
  /** Events that may or may not have arrived. */
  onUnknown(lane: OutLane, range: NumberRange): void;
  /** Accepted events that were certainly never sent. */
  onUnsent(lane: OutLane, count: number): void;
  /** An event arrived, but the group that it was for has no member there any more. */
  onRefused(lane: OutLane): void;
  /** The peer sent a malformed frame. */
  onMalformed(lane: OutLane): void;
  /** There is capacity again after `hasCapacity` was false. */
  onCapacity(lane: OutLane): void;
}

/** Options of a lane. */
export interface OutLaneOptions {
  readonly node: string;
  readonly epoch: number;
  /** Empty for the shared lane, otherwise the key of the subscription. */
  readonly key: string;
  readonly window: SendWindowLimits;
  /** Most events in one frame. */
  readonly batchMax: number;
  readonly windowId: () => number;
}

/**
 * The life of a lane:
 * - `open`: accepts events.
 * - `closing`: accepts nothing more and sends the final number after the waiting events.
 * - `finished`: the peer has everything.
 * - `retired`: its subscription has ended; it only waits for answers to what it has sent.
 */
type LanePhase = 'open' | 'closing' | 'finished' | 'retired';

/**
 * Sends events to one peer. Events accepted in one turn of the event loop leave together at its end, in few frames. The
 * lane outlives connections: on each new one the peer first says how far it got.
 */
export class OutLane implements LaneStreamOwner {
  readonly node: string;
  readonly epoch: number;
  readonly key: string;
  readonly #host: OutLaneHost;
  readonly #options: OutLaneOptions;
  readonly #window: SendWindow<OutEvent>;
  readonly #frames: LaneFrames;
  readonly #confirms: LaneConfirms;
  readonly #load: LaneLoad;
  readonly #written: WrittenWatch;
  readonly #stuck = new StuckWatch();
  #phase: LanePhase = 'open';
  #windowId: number;
  #link: Link | undefined;
  #stream: LaneStream | undefined;
  /** False for a peer that never answered: it needs no final number. */
  #wasReady = false;
  #isFlushing = false;
  #wasFull = false;
  #chunk: Uint8Array | undefined;
  /** Bytes accepted since frames were last written. */
  #unsentBytes = 0;
  accepted = 0;
  dropped = 0;
  resent = 0;

  constructor(host: OutLaneHost, options: OutLaneOptions) {
    this.#host = host;
    this.#options = options;
    this.node = options.node;
    this.epoch = options.epoch;
    this.key = options.key;
    this.#window = new SendWindow(options.window, releaseChunk);
    this.#frames = new LaneFrames(this.#window, options.batchMax, (event) => this.#countResent(event));
    this.#confirms = new LaneConfirms(options.node);
    this.#load = new LaneLoad(host.clock);
    this.#written = new WrittenWatch(host.clock, this.#confirms);
    this.#windowId = options.windowId();
  }

  get inFlight(): number {
    return this.#window.inFlight;
  }

  get heldBytes(): number {
    return this.#window.heldBytes;
  }

  /** False while many events wait, so that a lossless source should pause. */
  get hasCapacity(): boolean {
    const capacity = this.#window.unsentCount < this.#options.window.eventsMax / 2;
    if (!capacity) this.#wasFull = true;
    return capacity;
  }

  /** True when every accepted event is acknowledged, and so is the final number if there is one. */
  get isSettled(): boolean {
    return this.#window.inFlight === 0 && (this.#phase !== 'closing' || !this.#wasReady);
  }

  /**
   * False while as many events are on their way as the window can hold, because more could not be sent again after a lost
   * link. Events lost with an earlier connection do not count.
   */
  #mayBeHeld(): boolean {
    return this.#frames.toldTo - this.#window.acked < Math.max(this.#options.window.eventsMax, unansweredMin);
  }

  /** Accepts an event; false when too many wait. Its number is then used up, so that the receiver notices the gap. */
  accept(event: OutEvent): boolean {
    const isClosed = this.#phase !== 'open' || (event.confirm !== undefined && this.#confirms.isFull);
    const number = isClosed ? undefined : this.#window.accept(event, this.#bytesOf(event));
    if (number !== undefined) event.chunk.hold();
    if (event.later !== undefined) event.later(this.#flushWaiting);
    else if (!this.#isFlushing) this.#flushLater();
    if (number === undefined) {
      this.dropped += 1;
      return false;
    }
    this.accepted += 1;
    if (event.won !== undefined) this.#load.add(number, event.topic, event.won.length, this.#link);
    if (event.confirm !== undefined) this.#confirms.add(number, event.confirm, event.won);
    this.#unsentBytes += event.end - event.start + (event.rest?.length ?? 0);
    // In a long turn, the link can send and the peer can read while this side continues.
    if (this.#unsentBytes >= eagerBytes && this.#stream?.isReady === true) this.#writeFrames();
    return true;
  }

  /** Events share chunks of memory; the first event in a chunk counts all of it. A long chunk has only one event. */
  #bytesOf({ bytes, rest }: OutEvent): number {
    if (rest !== undefined) return entryBytes + bytes.length + rest.length;
    if (bytes === this.#chunk) return entryBytes;
    if (bytes.length <= keptBytesMax) this.#chunk = bytes;
    return entryBytes + bytes.length;
  }

  /** A link is up: opens the lane on it. */
  attach(link: Link): void {
    if (this.#link === link || this.#phase === 'finished') return;
    this.detach();
    this.#link = link;
    this.#open(link);
  }

  /** The link is down; unacknowledged events wait for the next one. */
  detach(): void {
    this.#link = undefined;
    this.#releaseStream();
    this.#written.end();
  }

  /** Accepts nothing more, and sends the final number after everything that waits. */
  sayFinal(): void {
    if (this.#phase === 'open') this.#phase = 'closing';
    this.#flush();
  }

  /** The peer is gone, or has a newer epoch: reports what it did not acknowledge. */
  end(): void {
    this.detach();
    this.#abandon();
  }

  /** Ends the channel gracefully, and reports what is not acknowledged. */
  close(): void {
    this.#stream?.channel?.complete();
    this.end();
  }

  /**
   * The subscription of this lane has ended. Accepts nothing more, but waits until the peer has answered what was sent,
   * because another member of the group may have to get a refused event. Ends with the connection, or after `retireMs`.
   */
  retire(): void {
    const stream = this.#stream;
    if (stream?.isReady !== true || this.#window.sent <= this.#window.acked) {
      this.close();
      return;
    }
    this.#phase = 'retired';
    stream.isReady = false;
    stream.channel?.complete();
    this.#host.clock.setTimer(after(this.#host.clock.now(), retireMs), () => this.end());
  }

  onRecord(kind: number, reader: ByteReader): boolean {
    if (kind === recordKind.resume) {
      const known = reader.u8() === 1;
      const received = reader.varint();
      if (reader.ok) this.#resume(known, received);
    } else if (kind === recordKind.ack) {
      const number = reader.varint();
      if (reader.ok && this.#window.acknowledge(number)) {
        this.#confirms.delivered(number);
        this.#load.settle(number);
        if (this.#window.unsentCount > 0) this.#flushLater();
      }
    } else if (kind === recordKind.handled) {
      const number = reader.varint();
      const code = reader.u8();
      if (reader.ok && number <= this.#window.sent && this.#confirms.handled(number, code)) this.#host.onRefused(this);
    }
    return reader.ok;
  }

  onMalformed(): void {
    this.#host.onMalformed(this);
  }

  onCredit(): void {
    this.#flushLater();
  }

  onFinished(): void {
    this.#phase = 'finished';
  }

  onLost(fault?: StreamFault): void {
    const wasReady = this.#stream?.isReady === true;
    if (fault !== undefined && wasReady && this.#frames.toldTo > this.#window.acked) this.#stuck.ended(fault);
    if (this.#phase === 'retired') {
      this.end();
      return;
    }
    this.#releaseStream();
    if (this.#link !== undefined) this.#reopenLater(this.#link);
  }

  #releaseStream(): void {
    this.#stream?.release();
    this.#stream = undefined;
  }

  #open(link: Link): void {
    this.#releaseStream();
    this.#frames.wireVersion = link.peer.wireVersion;
    const hello = { key: this.key, windowId: this.#windowId, hasSent: this.#window.sent > 0 };
    const stream = new LaneStream(this, link, writeHello(link.peer.wireVersion, hello));
    if (stream.channel === undefined) this.#reopenLater(link);
    else this.#stream = stream;
  }

  /** A peer that is still starting refuses the lane, so try again. */
  #reopenLater(link: Link): void {
    this.#host.clock.setTimer(after(this.#host.clock.now(), reopenMs), () => {
      if (this.#link === link && this.#stream === undefined && link.up) this.#open(link);
    });
  }

  #resume(known: boolean, received: number): void {
    const stream = this.#stream;
    if (stream === undefined || stream.isReady || this.#phase === 'retired') return;
    this.#frames.forget();
    // The window may have forgotten some of them, and those are acknowledged only with a later event.
    this.#load.settle(this.#window.sent);
    if (known) {
      const unknown = this.#window.resume(received);
      this.#confirms.delivered(this.#window.acked);
      if (unknown !== undefined) this.#host.onUnknown(this, unknown);
      if (this.#stuck.isStuckAt(received)) this.#giveUp();
      this.#frames.toldTo = received;
    } else if (this.#window.sent > 0) {
      // The peer has forgotten this window. Events that it may have received must not arrive a second time.
      this.#renew();
      return;
    } else {
      this.#frames.toldTo = 0;
    }
    stream.isReady = true;
    this.#wasReady = true;
    this.#flushLater();
  }

  #giveUp(): void {
    const range = this.#window.giveUpSent();
    this.#confirms.lost(this.#window.sent);
    if (range !== undefined) this.#host.onUnknown(this, range);
  }

  #renew(): void {
    const link = this.#link;
    this.#stream?.channel?.complete();
    let refused = 0;
    for (const event of this.#abandon(true)) {
      if (this.accept(event)) continue;
      refused += 1;
      if (event.confirm !== undefined) this.#confirms.refuse(event.confirm, event.won);
    }
    // A closing lane accepts nothing, not even the events that it held.
    if (refused > 0) this.#host.onUnsent(this, refused);
    this.#windowId = this.#options.windowId();
    if (link !== undefined) this.#open(link);
  }

  /** Reports what is not acknowledged. With `kept`, unsent events and their confirmations stay for another window. */
  #abandon(kept = false): readonly OutEvent[] {
    const { unknown, unsent } = this.#window.abandon();
    this.#load.settle(Infinity);
    const neverSent = new Set(unsent.map((event) => event.confirm));
    this.#frames.toldTo = 0;
    if (unknown !== undefined) this.#host.onUnknown(this, unknown);
    if (unsent.length > 0 && !kept) this.#host.onUnsent(this, unsent.length);
    this.#confirms.end(neverSent, kept);
    return unsent;
  }

  #countResent(event: OutEvent): void {
    this.resent += 1;
    event.confirm?.resent(this.node);
  }

  #flushLater(): void {
    if (this.#isFlushing || this.#stream?.isReady !== true) return;
    this.#isFlushing = true;
    this.#host.clock.afterTurn(this.#endTurn);
  }

  readonly #flushWaiting = (): void => this.#flushLater();

  readonly #endTurn = (): void => {
    this.#isFlushing = false;
    this.#flush();
  };

  /** Calls no listener, so `accept` may use it inside a publish. */
  #writeFrames(): void {
    const channel = this.#stream?.channel;
    this.#unsentBytes = 0;
    if (channel === undefined) return;
    while (channel.credit > 0 && this.#mayBeHeld() && this.#frames.writeEvents(channel)) {
      // Each call writes one frame.
    }
  }

  #flush(): void {
    const stream = this.#stream;
    const channel = stream?.channel;
    if (channel === undefined || stream?.isReady !== true) return;
    this.#writeFrames();
    const isDone = this.#phase === 'closing' && this.#window.unsentCount === 0;
    if (isDone && !stream.isFinalSent && channel.credit > 0) {
      stream.isFinalSent = true;
      this.#frames.writeFinal(channel);
      channel.complete();
    }
    if (this.#wasFull && this.hasCapacity) {
      this.#wasFull = false;
      this.#host.onCapacity(this);
    }
    if (this.#confirms.size > 0 && this.#link !== undefined) this.#written.handedOver(this.#link, this.#window.sent);
  }
}

function releaseChunk(event: OutEvent): void {
  event.chunk.release();
}

/** This many events may always be on their way: the peer acknowledges a quarter of them at a time. */
const unansweredMin = 4 * ackEventsMax;

/** When this much waits, it is written at once: after two such frames the link starts to send within the turn. */
const eagerBytes = 8300;

/** Memory for an event besides its bytes. */
const entryBytes = 64;

const reopenMs = 200;

/** How long a retired lane waits for answers. */
const retireMs = 1000;
