import { type ByteReader, retainedBytesMax } from '../../../base/bytes.ts';
import { after, type Clock } from '../../../base/clock.ts';
import { readGroupName, readHandledCode, recordKind } from '../machine/bus-frame.ts';
import { ackEventsMax } from '../machine/receive-window.ts';
import { SendWindow, type NumberRange, type SendWindowLimits } from '../machine/send-window.ts';
import type { Link, StreamFault } from '../../link/api.ts';
import { LaneConfirms } from './lane-confirms.ts';
import { writeHello } from './lane-hello.ts';
import { LaneFrames } from './lane-frames.ts';
import { LaneLoad } from './lane-load.ts';
import { LaneStream, type LaneStreamOwner } from './lane-stream.ts';
import type { OutEvent } from './out-event.ts';
import type { Progress } from '../machine/group.ts';
import { PendingEvents } from './pending-events.ts';
import type { RunBuilder } from './run-builder.ts';
import { StuckWatch } from './stuck-watch.ts';
import { WrittenWatch } from './written-watch.ts';

/** Services and callbacks that the bus provides to its outgoing lanes. */
export interface OutLaneHost {
  readonly clock: Clock;
  /** Holds the latest events of a burst, which the lane must take over before it uses its window. */
  readonly runs: Pick<RunBuilder, 'close'>;
  /** Reports sent events that may or may not have arrived. */
  onUnknown(lane: OutLane, range: NumberRange): void;
  /** Reports accepted events that were certainly never sent. */
  onUnsent(lane: OutLane, count: number): void;
  /**
   * An event arrived, but the subscription group for which the publisher chose the peer no longer has a member there.
   */
  onRefused(lane: OutLane): void;
  /** The peer sent a malformed frame. */
  onMalformed(lane: OutLane): void;
  /** There is capacity again after `hasCapacity` was false. */
  onCapacity(lane: OutLane): void;
}

export interface OutLaneOptions {
  readonly node: string;
  /** Identifies one start of the peer. */
  readonly epoch: number;
  /** Empty for the shared lane, otherwise the key of the subscription. */
  readonly key: string;
  readonly window: SendWindowLimits;
  /** Maximum events per frame. */
  readonly batchMax: number;
  /** Generates the id of a new send window. */
  readonly windowId: () => number;
}

/**
 * The lifecycle of an outgoing lane:
 * - `open`: accepts events.
 * - `closing`: accepts no more events, and sends the `final` record after the queued ones.
 * - `finished`: the peer has received everything.
 * - `retired`: its subscription has ended. It only waits for responses to the events already sent.
 */
type LanePhase = 'open' | 'closing' | 'finished' | 'retired';

/**
 * The sending end of a *lane*, which carries numbered events to one peer over an RSocket channel. The bus has one
 * shared lane to each peer, and one for each of the peer's subscriptions with `overflow: 'block'`. Events accepted in
 * one turn of the event loop are batched into frames at its end. The lane's *window* assigns their sequence numbers,
 * and retains them until the peer acknowledges them.
 *
 * The lane outlives connections. `attach` opens a channel on the new link, the peer responds with the last sequence
 * number it received (`resume`), and the lane resends from there. If the peer no longer knows the window, the lane
 * starts a new one with only the never-sent events. See `LanePhase` for how a lane ends.
 *
 * Invariants:
 * - No event is sent on a channel before its `resume` record has arrived.
 * - An event is never delivered twice. If its fate is uncertain, it is reported through `onUnknown` instead of being
 *   resent.
 * - An event dropped by a full window still consumes a sequence number, so the receiver sees a gap.
 * - Each event or run in the window holds a reference to its memory chunk.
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
  /** Counts unacknowledged events against their tenants, so that a tenant who floods the lane can be paused. */
  readonly #tenantCharges: LaneLoad;
  /** Confirms events once the operating system has accepted them. */
  readonly #writtenWatch: WrittenWatch;
  /** Detects that the peer keeps aborting the channel at the same event. */
  readonly #stuckWatch = new StuckWatch();
  readonly #pendingEvents: PendingEvents;
  #phase: LanePhase = 'open';
  /** Identifies the window to the peer. Changes whenever sequence numbers restart. */
  #windowId: number;
  #link: Link | undefined;
  /** The channel on `#link`. Undefined while there is no link, or while waiting to reopen. */
  #stream: LaneStream | undefined;
  /** True once the peer has responded on any connection. A peer that never did needs no `final` record. */
  #wasReady = false;
  /** True while a flush is scheduled for the end of the turn. */
  #isFlushScheduled = false;
  /** True if `hasCapacity` returned false and `onCapacity` has not been called since. */
  #wasFull = false;
  /** The chunk of memory that `#retainedBytesOf` has last counted in full. */
  #lastChargedChunk: Uint8Array | undefined;
  /** Bytes accepted since frames were last written. */
  #unsentBytes = 0;
  /** Event counters for `bus.links()`. */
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
    this.#tenantCharges = new LaneLoad(host.clock);
    this.#writtenWatch = new WrittenWatch(host.clock, this.#confirms);
    this.#pendingEvents = new PendingEvents(host.clock);
    this.#windowId = options.windowId();
  }

  get inFlight(): number {
    return this.#window.inFlight;
  }

  /** Number of events of a `least-pending` group that are on their way, or that the peer has not finished. */
  pendingOf(group: string): number {
    return this.#pendingEvents.countOf(group);
  }

  progressOf(group: string): Progress | undefined {
    return this.#pendingEvents.progressOf(group);
  }

  /** Counts the event that was accepted last as pending for a `least-pending` group. */
  countPending(group: string): void {
    this.#pendingEvents.add(this.#window.last, group);
  }

  get heldBytes(): number {
    return this.#window.heldBytes;
  }

  /**
   * False while many events are unsent, or some are and half of the window is full, so that `publishFrom` should pause. `onCapacity` signals when to
   * continue.
   */
  get hasCapacity(): boolean {
    const { unsentCount, heldBytes } = this.#window;
    const { eventsMax, bytesMax } = this.#options.window;
    const capacity =
      unsentCount === 0 || (unsentCount < Math.min(eventsMax / 2, backlogMax) && heldBytes < bytesMax / 2);
    if (!capacity) this.#wasFull = true;
    return capacity;
  }

  /** True when every accepted event is acknowledged, and so is the `final` record if one is due. */
  get isSettled(): boolean {
    return this.#window.inFlight === 0 && (this.#phase !== 'closing' || !this.#wasReady);
  }

  /**
   * True if another event may be sent. Limits the events that are sent and not acknowledged to about the size of the
   * window, because the window would have to evict any further ones, and could not resend them after a lost link. It
   * counts up to `lastAnnounced`, the last number sent on this connection, so events that were lost with an earlier
   * connection do not count.
   */
  #canSendMore(): boolean {
    return this.#frames.lastAnnounced - this.#window.acked < Math.max(this.#options.window.eventsMax, inFlightLimitMin);
  }

  /**
   * Queues an event. Returns false if the lane is closed or full. A full window still consumes a sequence number, so
   * that the receiver notices the gap.
   */
  accept(event: OutEvent): boolean {
    this.#host.runs.close();
    const isClosed = this.#phase !== 'open' || (event.confirm !== undefined && this.#confirms.isFull);
    const number = isClosed ? undefined : this.#window.accept(event, this.#retainedBytesOf(event), event.count);
    if (number !== undefined) event.chunk.hold();
    // With `later`, the publisher decides when to flush, so that it can batch events.
    if (event.later !== undefined) event.later(this.#requestFlush);
    else if (!this.#isFlushScheduled) this.#flushLater();
    if (number === undefined) {
      this.dropped += event.count;
      return false;
    }
    this.accepted += event.count;
    if (event.won !== undefined) this.#tenantCharges.add(number, event.topic, event.won.length);
    if (event.confirm !== undefined) this.#confirms.add(number, event.confirm, event.won);
    this.#unsentBytes += event.end - event.start;
    // Write early in a long turn, so that the link can send and the peer can read while this side keeps publishing.
    if (this.#unsentBytes >= eagerFlushBytes && this.#stream?.isReady === true) this.#writeFrames();
    return true;
  }

  /** Returns the event that was accepted last, if it is unsent and the lane accepts more. It may begin a run. */
  findNewestUnsent(): OutEvent | undefined {
    return this.#phase === 'open' ? this.#window.findNewestUnsent() : undefined;
  }

  /** Number of events that may be appended to the result of `findNewestUnsent`. */
  countRoomInNewest(): number {
    return this.#window.countRoomInNewest(eventOverheadBytes);
  }

  /** Accepts `count` events, of `bytes` together, that were appended to the result of `findNewestUnsent`. */
  extendNewest(count: number, bytes: number): void {
    this.#window.extendNewest(count, count * eventOverheadBytes);
    this.accepted += count;
    this.#unsentBytes += bytes;
  }

  /**
   * Memory that an event counts against the window's byte limit. Many events are encoded into one chunk of memory
   * (`bytes`), and any one of them retains all of it. So the first event of a chunk counts for the whole chunk, and the
   * others only for their overhead. A chunk above `retainedBytesMax` has only one event.
   */
  #retainedBytesOf({ bytes, count }: OutEvent): number {
    if (bytes === this.#lastChargedChunk) return count * eventOverheadBytes;
    if (bytes.length <= retainedBytesMax) this.#lastChargedChunk = bytes;
    return count * eventOverheadBytes + bytes.length;
  }

  /** Opens the lane on a link that has come up. */
  attach(link: Link): void {
    if (this.#link === link || this.#phase === 'finished') return;
    this.detach();
    this.#link = link;
    this.#open(link);
  }

  /** Detaches from a link that has gone down. Unacknowledged events wait for the next link. */
  detach(): void {
    this.#link = undefined;
    this.#releaseStream();
    this.#writtenWatch.end();
  }

  /** Stops accepting events, and sends the `final` record after the queued ones. */
  sendFinal(): void {
    this.#host.runs.close();
    if (this.#phase === 'open') this.#phase = 'closing';
    this.#flush();
  }

  /** Ends the window because the peer is gone or has restarted, and reports the unacknowledged events. */
  end(): void {
    this.detach();
    this.#resetWindow();
  }

  /** Completes the channel gracefully, and reports the unacknowledged events. */
  close(): void {
    this.#stream?.channel?.complete();
    this.end();
  }

  /**
   * Stops accepting events because the lane's subscription has ended. Still waits for responses to sent events, because
   * a refused event may have to go to another member of the group. Ends with the channel, or after `retireMs`.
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

  /**
   * Handles a response of the peer: `resume`, an acknowledgement, a handler's result or a group's load. Returns false if it is
   * malformed.
   */
  onRecord(kind: number, reader: ByteReader): boolean {
    this.#host.runs.close();
    if (kind === recordKind.resume) {
      const isWindowKnown = reader.u8() === 1;
      const received = reader.varint();
      if (reader.ok) this.#resume(isWindowKnown, received);
    } else if (kind === recordKind.ack) {
      const number = reader.varint();
      if (reader.ok && this.#window.acknowledge(number)) {
        this.#confirms.delivered(number);
        this.#tenantCharges.settle(number);
        this.#pendingEvents.acknowledge(number);
        if (this.#window.unsentCount > 0) this.#flushLater();
      }
    } else if (kind === recordKind.handled) {
      const number = reader.varint();
      const code = readHandledCode(reader);
      if (reader.ok && number <= this.#window.sent && this.#confirms.handled(number, code)) this.#host.onRefused(this);
    } else if (kind === recordKind.load) {
      const load = reader.varint();
      const group = readGroupName(reader);
      if (reader.ok) this.#pendingEvents.setLoad(group, load);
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

  onLost(failure?: StreamFault): void {
    const wasReady = this.#stream?.isReady === true;
    if (failure !== undefined && wasReady && this.#frames.lastAnnounced > this.#window.acked) {
      this.#stuckWatch.recordFailure(failure);
    }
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

  /** Schedules another attempt to open the channel. A peer that is still starting refuses it. */
  #reopenLater(link: Link): void {
    this.#host.clock.setTimer(after(this.#host.clock.now(), reopenMs), () => {
      if (this.#link === link && this.#stream === undefined && link.up) this.#open(link);
    });
  }

  /**
   * Handles the peer's `resume` record. `isWindowKnown` says whether the peer still has this window, and `received` is
   * its last sequence number.
   */
  #resume(isWindowKnown: boolean, received: number): void {
    const stream = this.#stream;
    if (stream === undefined || stream.isReady || this.#phase === 'retired') return;
    this.#frames.resetDictionary();
    // Stop counting the sent events against their tenants now. The window may have evicted some, which are never
    // resent. Only the acknowledgement of a later event would cover those, and until then their tenants could stay
    // paused.
    this.#tenantCharges.settle(this.#window.sent);
    this.#pendingEvents.acknowledge(this.#window.sent);
    this.#pendingEvents.forgetLoads();
    if (isWindowKnown) {
      const uncertainRange = this.#window.resume(received);
      this.#confirms.delivered(this.#window.acked);
      if (uncertainRange !== undefined) this.#host.onUnknown(this, uncertainRange);
      if (this.#stuckWatch.isStuckAt(received)) this.#discardSent();
      this.#frames.lastAnnounced = received;
    } else if (this.#window.sent > 0) {
      // The peer no longer knows this window. Start a new one, so that events it may have received are not delivered
      // twice.
      this.#restartWindow();
      return;
    } else {
      this.#frames.lastAnnounced = 0;
    }
    stream.isReady = true;
    this.#wasReady = true;
    this.#flushLater();
  }

  /**
   * Discards the sent but unacknowledged events when the peer keeps aborting the channel at the same event, and reports
   * them as unknown.
   */
  #discardSent(): void {
    const range = this.#window.discardSent();
    this.#confirms.lost(this.#window.sent);
    if (range !== undefined) this.#host.onUnknown(this, range);
  }

  /** Starts a new window on a new channel, carrying over the events that were never sent. */
  #restartWindow(): void {
    const link = this.#link;
    this.#stream?.channel?.complete();
    let refused = 0;
    for (const event of this.#resetWindow(true)) {
      if (this.accept(event)) continue;
      refused += event.count;
      if (event.confirm !== undefined) this.#confirms.refuse(event.confirm, event.won);
    }
    // A closing lane accepts no events, not even those carried over from its previous window.
    if (refused > 0) this.#host.onUnsent(this, refused);
    this.#windowId = this.#options.windowId();
    if (link !== undefined) this.#open(link);
  }

  /**
   * Resets the window and reports the unacknowledged events. Returns the never-sent ones. With `retainsUnsent`, they
   * are neither reported nor settled, so that the next window can take them.
   */
  #resetWindow(retainsUnsent = false): readonly OutEvent[] {
    this.#host.runs.close();
    const { unknown, unsent } = this.#window.abandon();
    // Release the tenants' charges for all events.
    this.#tenantCharges.settle(Infinity);
    this.#pendingEvents.acknowledge(Infinity);
    const neverSent = new Set(unsent.map((event) => event.confirm));
    this.#frames.lastAnnounced = 0;
    if (unknown !== undefined) this.#host.onUnknown(this, unknown);
    const unsentCount = unsent.reduce((sum, { count }) => sum + count, 0);
    if (unsentCount > 0 && !retainsUnsent) this.#host.onUnsent(this, unsentCount);
    this.#confirms.end(neverSent, retainsUnsent);
    return unsent;
  }

  #countResent(event: OutEvent): void {
    this.resent += event.count;
    event.confirm?.resent(this.node);
  }

  #flushLater(): void {
    if (this.#isFlushScheduled || this.#stream?.isReady !== true) return;
    this.#isFlushScheduled = true;
    this.#host.clock.afterTurn(this.#endTurn);
  }

  readonly #requestFlush = (): void => this.#flushLater();

  readonly #endTurn = (): void => {
    this.#isFlushScheduled = false;
    this.#flush();
  };

  /**
   * Writes as many frames as credit and the window allow. Calls no listener, so `accept` may use it during a publish.
   */
  #writeFrames(): void {
    this.#host.runs.close();
    const channel = this.#stream?.channel;
    this.#unsentBytes = 0;
    if (channel === undefined) return;
    while (channel.credit > 0 && this.#canSendMore() && this.#frames.writeEvents(channel)) {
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
    if (this.#confirms.size > 0 && this.#link !== undefined) {
      this.#writtenWatch.recordSent(this.#link, this.#window.sent);
    }
  }
}

function releaseChunk(event: OutEvent): void {
  event.chunk.release();
}

/**
 * Number of unacknowledged events that may always be in flight, however small the window. The peer acknowledges after
 * `ackEventsMax` events or else after a delay, so with a lower limit the lane would keep waiting for that delay.
 */
const inFlightLimitMin = 4 * ackEventsMax;

/**
 * Unsent bytes at which frames are written without waiting for the end of the turn. The link starts to send within a
 * turn once it has buffered 16 KiB, which two frames of this size exceed.
 */
const eagerFlushBytes = 8300;

/** Estimated memory overhead of a queued event, in addition to its encoded bytes. */
const eventOverheadBytes = 64;

/** Number of unsent events from which the peer counts as busy, so that groups prefer their other members. */
const backlogMax = 8192;

const reopenMs = 200;

/** How long a retired lane waits for responses. */
const retireMs = 1000;
