import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.js';
import type { ConnectionHandlers, InnerConnection } from '../../../io/transport/connections.js';
import type { MqttVersion } from './mqtt-packets.js';
import { type FrameAnswer, type FrameOutcome, PacketFramer } from '../../../io/mqtt/machine/packet-framer.js';
import { atGridBefore } from '../../../base/time/grid.js';
import { whenOverdue } from '../../../base/time/when-overdue.js';
import { writeJoined } from './write-joined.js';
import type { Stranger } from '../../../io/transport/stranger-limit.js';
import { findWriteTimeSlice, type WriteTimeSlice } from '../../../io/transport/write-time-slice.js';

/** Handles what a channel receives. */
export interface ChannelOwner {
  /** Checks the first byte of the connection, before anything is stored. False counts as malformed. */
  isGreeting?(byte: number): boolean;
  /** Gets the bytes of each packet. They are valid only during the call. */
  onFrame(bytes: Uint8Array): FrameAnswer;
  /**
   * Gets the beginning of a packet above the size limit, after all of it has passed. Without this method, and for MQTT 5 clients, who know the limit, such a
   * packet is a fault.
   */
  onLarge?(start: Uint8Array): FrameAnswer;
  /** The bytes are not a packet, or the packet is too large. The owner MUST close the channel. */
  onGarbage(fault: 'malformed' | 'too-large'): void;
  /** All bytes are sent, after some had to wait. */
  onDrain?(): void;
  /** Nothing arrived for the time that `watch` was given. The owner MUST close the channel. */
  onSilence(): void;
  /** The connection has ended behind a backlog. Its packets still come, and then `onClosed`. */
  onHangUp?(): void;
  /** A message of the backlog is given up. */
  onDropped?(): void;
  /** The connection has ended, and no packet follows. Called once. */
  onClosed(): void;
}

/** What a channel needs. */
export interface ChannelDeps {
  readonly connection: InnerConnection;
  readonly clock: Clock;
  /** If more bytes than this wait to be sent, nothing is read until all of them are sent. */
  readonly bufferedBytesMax: number;
  /** Called once when the connection has ended, after the owner's `onClosed`. */
  readonly onGone: (channel: MqttChannel) => void;
}

const lookMs = 250;
/** How long a backlog outlasts its connection. Meanwhile the channel keeps its place among the connections of the listener, which limits the memory. */
const backlogMs = 30_000;

/**
 * One connection as MQTT packets in both directions. It cuts and joins packets and watches for silence, but does not know what packets mean.
 * All packets of one turn of the event loop leave in one write.
 */
export class MqttChannel implements ConnectionHandlers {
  readonly #deps: ChannelDeps;
  readonly #framer: PacketFramer;
  readonly #take = (packet: Uint8Array): FrameAnswer => this.#onFrame(packet);
  readonly #timeSlice: WriteTimeSlice;
  readonly #writeNow = (): void => this.#write();
  readonly #flush = (): void => this.#timeSlice.write(this.#writeNow);
  #owner: ChannelOwner | undefined;
  #stranger: Stranger | undefined;
  /** Made for each write. A list that waits for the next one would reach the old heap, and take its packets along. */
  #waiting: Uint8Array[] | undefined;
  #waitingBytes = 0;
  #flushDue = false;
  #hasFirstByte = false;
  #isOwnerWaiting = false;
  /** Reading waits until the messages for other clients are written. */
  #isResting = false;
  /** Set once the connection has ended behind a backlog. */
  #cancelDeadline: CancelTimer | undefined;
  /** The bytes of a read that came while it had to wait. */
  #unread: Uint8Array | undefined;
  #readingAt: MonotonicMs;
  /** Too many bytes wait to be sent. */
  #isFull = false;
  #isPaused = false;
  /** `ending`: nothing is sent or read any more, and the connection closes when its last bytes are sent. */
  #state: 'open' | 'ending' | 'closed' = 'open';
  #silenceMs = 0;
  #isExcused = false;
  #heardAt: MonotonicMs;
  #cancelWatch: CancelTimer | undefined;
  /** The version of the client. The owner sets it. */
  version: MqttVersion = 4;

  /** `stranger` is its place among the connections without a login. It is not in `deps`, so that `handOver` frees its memory too. */
  constructor(deps: ChannelDeps, packetBytesMax: number, stranger?: Stranger) {
    this.#deps = deps;
    this.#stranger = stranger;
    this.#framer = new PacketFramer(packetBytesMax);
    this.#timeSlice = findWriteTimeSlice(deps.clock);
    this.#heardAt = deps.clock.now();
    this.#readingAt = this.#heardAt;
  }

  /** True when nothing can be sent any more. */
  get closed(): boolean {
    return this.#state !== 'open';
  }

  /** Bytes have come that wait for the owner, or for the writes to other clients. */
  get hasBacklog(): boolean {
    return !this.closed && (this.#isResting || (this.#isOwnerWaiting && this.#framer.heldBytes > 0));
  }

  get wasClosedByPeer(): boolean {
    return this.#deps.connection.wasClosedByPeer === true;
  }

  /** Bytes that wait to be sent. */
  get bufferedBytes(): number {
    return this.#waitingBytes + this.#deps.connection.bufferedBytes;
  }

  /** Says whether the client has left more bytes unread. Packets that only wait for their turn are written first. */
  holdsMoreThan(bytesMax: number): boolean {
    if (this.bufferedBytes <= bytesMax) return false;
    this.#write();
    return this.bufferedBytes > bytesMax;
  }

  /** Begins to read. */
  open(owner: ChannelOwner): void {
    this.#owner = owner;
    this.#deps.connection.listen(this);
  }

  /** Gives the channel to another owner, with another size limit for packets. */
  handOver(owner: ChannelOwner, packetBytesMax: number): void {
    this.#stranger?.leave();
    this.#stranger = undefined;
    // An admitted client does not wait behind a fleet that connects.
    this.#deps.connection.reserveReadTime?.();
    this.#owner = owner;
    this.#framer.bytesMax = packetBytesMax;
    const isInformed = this.version === 5 || owner.onLarge === undefined;
    this.#framer.onLarge = isInformed ? undefined : (start) => owner.onLarge?.(start) ?? 'stop';
  }

  /** Calls `onSilence` when nothing has arrived for `silenceMs`; 0 stops the watch. */
  watch(silenceMs: number): void {
    this.#silenceMs = silenceMs;
    this.#cancelWatch?.();
    this.#cancelWatch = undefined;
    this.#heardAt = this.#deps.clock.now();
    if (silenceMs > 0 && this.#state !== 'closed') this.#arm();
  }

  /** See `PacketConnection.excuseSilence`. */
  excuseSilence(isExcused: boolean): void {
    this.#isExcused = isExcused;
    this.#heardAt = this.#deps.clock.now();
  }

  /** Continues after `onFrame` has returned `wait`. */
  proceed(): void {
    if (this.closed || !this.#isOwnerWaiting) return;
    const { hasBacklog } = this;
    this.#isOwnerWaiting = false;
    if (hasBacklog && this.#timeSlice.isBehind) return this.#beginRest();
    this.#readingAt = this.#deps.clock.now();
    this.#settle(this.#framer.proceed(this.#take));
    if (hasBacklog) this.#timeSlice.countBacklog(this.#deps.clock.now() - this.#readingAt);
  }

  /** Sends a packet, or its next part. The caller MUST NOT change the bytes later. */
  send(bytes: Uint8Array): void {
    if (this.closed) return;
    if (this.#waiting === undefined) this.#waiting = [bytes];
    else this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    this.#timeSlice.countChunk(bytes);
    if (this.#flushDue) return;
    this.#flushDue = true;
    this.#deps.clock.afterTurn(this.#flush);
  }

  /** Sends all waiting packets, then closes the connection. */
  end(): void {
    if (this.closed) return;
    this.#write();
    this.#beginEnd();
    this.#deps.connection.end();
    this.#pauseIfDue();
  }

  /** Closes the connection at once. */
  destroy(): void {
    if (this.#state === 'closed') return;
    this.#beginEnd();
    this.#deps.connection.destroy();
    this.#pauseIfDue();
  }

  /** See `PacketConnection.dropBacklog`. */
  dropBacklog(): void {
    if (!this.hasBacklog) return;
    const disconnect = this.#dropPackets();
    if (disconnect !== undefined) this.#owner?.onFrame(disconnect);
    if (this.#cancelDeadline !== undefined) this.#close();
  }

  #beginEnd(): void {
    this.#dropPackets();
    this.#state = 'ending';
    // The connection has reported its end already.
    if (this.#cancelDeadline !== undefined) this.#deps.clock.afterTurn(() => this.#close());
  }

  /** Reports the messages of the backlog as dropped. Returns its DISCONNECT, if it has one. */
  #dropPackets(): Uint8Array | undefined {
    if (!this.hasBacklog) return undefined;
    let disconnect: Uint8Array | undefined;
    const drop = (packet: Uint8Array): FrameAnswer => {
      if ((packet[0] ?? 0) >> 4 === 3) this.#owner?.onDropped?.();
      if (packet[0] === 0xe0) disconnect ??= packet;
      return 'more';
    };
    this.#framer.onLarge = drop;
    this.#cutBacklog(drop);
    this.#framer.clear();
    return disconnect;
  }

  #cutBacklog(take: (packet: Uint8Array) => FrameAnswer): FrameOutcome {
    const bytes = this.#unread;
    this.#unread = undefined;
    return bytes === undefined ? this.#framer.proceed(take) : this.#framer.push(bytes, take);
  }

  onBytes(bytes: Uint8Array): void {
    this.#stranger?.hear(bytes.length);
    if (this.closed) return;
    this.#heardAt = this.#deps.clock.now();
    if (!this.#hasFirstByte && bytes.length > 0) {
      this.#hasFirstByte = true;
      if (this.#owner?.isGreeting?.(bytes[0] ?? 0) === false) {
        this.#owner.onGarbage('malformed');
        return;
      }
    }
    this.#readingAt = this.#heardAt;
    if (!this.#timeSlice.isBehind) return this.#settle(this.#framer.push(bytes, this.#take));
    this.#unread = new Uint8Array(bytes);
    this.#beginRest();
    this.#pauseIfDue();
  }

  #beginRest(): void {
    this.#isResting = true;
    this.#timeSlice.readLater(() => this.#endRest());
  }

  #endRest(): void {
    this.#isResting = false;
    this.#heardAt = this.#deps.clock.now();
    this.#readingAt = this.#heardAt;
    if (!this.closed) this.#settle(this.#cutBacklog(this.#take));
  }

  #onFrame(bytes: Uint8Array): FrameAnswer {
    const answer = this.#owner?.onFrame(bytes) ?? 'stop';
    if (this.closed) return 'stop';
    if (answer !== 'more' || !this.#timeSlice.mustWait(this.#readingAt)) return answer;
    this.#beginRest();
    return 'wait';
  }

  #settle(outcome: FrameOutcome): void {
    if (outcome === 'malformed' || outcome === 'too-large') this.#owner?.onGarbage(outcome);
    if (this.closed) return;
    this.#isOwnerWaiting = outcome === 'waiting' && !this.#isResting;
    // No drain follows for bytes that the system takes at once, so only the others may stop the reading.
    this.#isFull = this.holdsMoreThan(this.#deps.bufferedBytesMax);
    this.#pauseIfDue();
    if (this.#cancelDeadline !== undefined && !this.hasBacklog) this.#close();
  }

  /** A closed channel reads on, because a connection reports its end only behind its unread bytes. */
  #pauseIfDue(): void {
    const isDue = !this.closed && (this.#isOwnerWaiting || this.#isFull || this.#isResting);
    if (isDue === this.#isPaused) return;
    this.#isPaused = isDue;
    if (isDue) this.#deps.connection.pause();
    else this.#deps.connection.resume();
  }

  onDrain(): void {
    if (this.closed) return;
    if (this.#isFull) {
      this.#isFull = false;
      this.#heardAt = this.#deps.clock.now();
      this.#pauseIfDue();
    }
    this.#owner?.onDrain?.();
  }

  #write(): void {
    this.#flushDue = false;
    const pieces = this.#waiting;
    if (pieces === undefined || this.closed) return;
    const length = this.#waitingBytes;
    this.#waiting = undefined;
    this.#waitingBytes = 0;
    writeJoined(this.#deps.connection, pieces, length);
  }

  onClosed(): void {
    if (!this.hasBacklog) return this.#close();
    // Many clients publish and close at once.
    const { clock } = this.#deps;
    this.#cancelDeadline = clock.setTimer(after(clock.now(), backlogMs), () => this.dropBacklog());
    this.#owner?.onHangUp?.();
  }

  #close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#cancelDeadline?.();
    this.#waiting = undefined;
    this.#stranger?.leave();
    this.#cancelWatch?.();
    this.#owner?.onClosed();
    this.#deps.onGone(this);
  }

  #arm(): void {
    const at = after(this.#heardAt, this.#silenceMs);
    const { clock } = this.#deps;
    // Nearly every client sends something in time. So all connections share a look shortly before, and only a silent one needs its own timer.
    this.#cancelWatch =
      atGridBefore(clock, lookMs, at, () => this.#arm()) ?? whenOverdue(clock, at, () => this.#judgeSilence());
  }

  #judgeSilence(): void {
    if (this.closed) return;
    // While the owner waits, nothing is read, so silence means nothing. A client that does not read its messages does count as silent.
    if (this.#isOwnerWaiting || this.#isExcused || this.#isResting) this.#heardAt = this.#deps.clock.now();
    if (this.#deps.clock.now() - this.#heardAt >= this.#silenceMs) this.#owner?.onSilence();
    else this.#arm();
  }
}
