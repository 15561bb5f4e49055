import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import type { ConnectionHandlers, InnerConnection } from '../../../io/transport/connections.ts';
import { type FrameAction, type FrameOutcome, PacketFramer } from '../../../io/mqtt/machine/packet-framer.ts';
import { atGridBefore } from '../../../base/time/grid.ts';
import { whenOverdue } from '../../../base/time/when-overdue.ts';
import { writeJoined } from './write-joined.ts';
import type { UnauthenticatedConnection } from '../../../io/transport/unauthenticated-limit.ts';
import { findWriteTimeSlice, type WriteTimeSlice } from '../../../io/transport/write-time-slice.ts';

/** Handles what a channel receives. */
export interface ChannelOwner {
  /**
   * Checks the first byte of the connection, before anything is buffered. If it returns false, the input counts as
   * malformed.
   */
  isValidFirstByte?(byte: number): boolean;
  /** Receives the bytes of each packet. They are valid only during the call. */
  onFrame(bytes: Uint8Array): FrameAction;
  /** With `skipsOversized`, receives the start of a packet above the size limit, after the rest has been skipped. */
  onLarge?(start: Uint8Array): FrameAction;
  /** Called if the bytes are not a packet, or the packet is too large. The owner MUST close the channel. */
  onInvalidPacket(error: 'malformed' | 'too-large'): void;
  /** Called when all buffered bytes have been sent. */
  onDrain?(): void;
  /**
   * Called when nothing has arrived for the time that was passed to `setSilenceTimeout`. The owner MUST close the
   * channel.
   */
  onSilence(): void;
  /**
   * Called when the connection has ended while received packets are still unprocessed. They are still delivered,
   * followed by `onClosed`.
   */
  onHangUp?(): void;
  /** Called for each PUBLISH that is dropped from the backlog. */
  onDropped?(): void;
  /** Called once, when the connection has ended and no more packets follow. */
  onClosed(): void;
}

export interface ChannelDeps {
  readonly connection: InnerConnection;
  readonly clock: Clock;
  /** If more bytes than this wait to be sent, nothing is read until all of them are sent. */
  readonly bufferedBytesMax: number;
  /** Called once when the connection has ended, after the owner's `onClosed`. */
  readonly onGone: (channel: MqttChannel) => void;
}

/** Spacing of the shared timers with which connections check for silence. */
const silenceCheckGridMs = 250;
/**
 * How long a backlog is still processed after its connection has ended. Meanwhile the channel counts towards the
 * listener's connection limit, which bounds the memory.
 */
const backlogMs = 30_000;

/**
 * Frames one connection as MQTT packets in both directions, and detects silence. It does not interpret packets: its
 * `ChannelOwner` does. All packets of one turn of the event loop are sent in one write.
 *
 * The state goes from `open` through `ending` (closed locally) to `closed`, or directly to `closed`. While the channel
 * is open, reading pauses for three reasons:
 * - The owner has returned `wait`, and has not called `proceed` yet.
 * - Too many bytes wait to be sent to this client.
 * - The node is behind with its writes to other clients (`#isReadDeferred`).
 *
 * Bytes that are received but not yet delivered are the backlog. If the peer closes the connection while there is a
 * backlog, the channel stays `open` until the backlog is processed, or dropped after `backlogMs`.
 *
 * Packets are delivered in order, `onClosed` is called once, and no packet follows it.
 */
export class MqttChannel implements ConnectionHandlers {
  readonly #deps: ChannelDeps;
  readonly #framer: PacketFramer;
  readonly #handleFrame = (packet: Uint8Array): FrameAction => this.#onFrame(packet);
  /**
   * The time per turn of the event loop that all channels of the node share for socket writes. When writes are left
   * over (`isBehind`), channels defer reading, so that no new messages add to them.
   */
  readonly #writeBudget: WriteTimeSlice;
  readonly #writeNow = (): void => this.#write();
  readonly #flush = (): void => this.#writeBudget.write(this.#writeNow);
  #owner: ChannelOwner | undefined;
  /** The connection's entry in the limit for unauthenticated connections. Released by `admit` or on close. */
  #preAuthEntry: UnauthenticatedConnection | undefined;
  /**
   * Packets for the next write. The array is allocated for each write, because a long-lived one would be promoted to
   * V8's old generation together with its packets.
   */
  #outgoing: Uint8Array[] | undefined;
  #outgoingBytes = 0;
  #flushDue = false;
  #hasFirstByte = false;
  /** True from the owner's `wait` until its `proceed`. */
  #isOwnerWaiting = false;
  /** True while reading is deferred until the messages for other clients are written. */
  #isReadDeferred = false;
  /** Cancels the `backlogMs` timer. Defined if and only if the connection has ended while there was a backlog. */
  #cancelBacklogTimer: CancelTimer | undefined;
  /** A chunk that arrived while reading had to be deferred, and has not been passed to the framer. */
  #unread: Uint8Array | undefined;
  /** When the current run of packet processing began. The time slice is measured from it. */
  #readStartedAt: MonotonicMs;
  /** True while too many bytes wait to be sent. */
  #isFull = false;
  #isPaused = false;
  /** In `ending`, nothing more is sent or delivered, and the connection closes once its buffered bytes are sent. */
  #state: 'open' | 'ending' | 'closed' = 'open';
  #silenceMs = 0;
  #isSilenceSuspended = false;
  /** When the silence timeout last restarted: on received bytes, or after a period in which silence did not count. */
  #lastSeenAt: MonotonicMs;
  #cancelSilenceTimer: CancelTimer | undefined;

  /**
   * `preAuthEntry` is passed separately because `deps` lives as long as the channel, whereas the entry should be
   * garbage-collected after `admit`.
   */
  constructor(deps: ChannelDeps, packetBytesMax: number, preAuthEntry?: UnauthenticatedConnection) {
    this.#deps = deps;
    this.#preAuthEntry = preAuthEntry;
    this.#framer = new PacketFramer(packetBytesMax);
    this.#writeBudget = findWriteTimeSlice(deps.clock);
    this.#lastSeenAt = deps.clock.now();
    this.#readStartedAt = this.#lastSeenAt;
  }

  /** True when nothing can be sent any more. */
  get closed(): boolean {
    return this.#state !== 'open';
  }

  /** True if received bytes wait for the owner, or for the writes to other clients. */
  get hasBacklog(): boolean {
    return !this.closed && (this.#isReadDeferred || (this.#isOwnerWaiting && this.#framer.bufferedBytes > 0));
  }

  get wasClosedByPeer(): boolean {
    return this.#deps.connection.wasClosedByPeer === true;
  }

  /** Bytes that wait to be sent. */
  get bufferedBytes(): number {
    return this.#outgoingBytes + this.#deps.connection.bufferedBytes;
  }

  /**
   * Whether more than `bytesMax` bytes wait for the client to read them. Packets that only wait for the end of this
   * turn are written first.
   */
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

  /** Called when the client is admitted, with its size limit for packets. */
  admit(packetBytesMax: number, skipsOversized: boolean): void {
    this.#preAuthEntry?.leave();
    this.#preAuthEntry = undefined;
    // An admitted client must not wait behind many clients that are still connecting.
    this.#deps.connection.reserveReadTime?.();
    this.#framer.bytesMax = packetBytesMax;
    this.#framer.onLarge = skipsOversized ? (start) => this.#owner?.onLarge?.(start) ?? 'stop' : undefined;
  }

  /** Calls `onSilence` when nothing has arrived for `silenceMs`. 0 disables the timeout. */
  setSilenceTimeout(silenceMs: number): void {
    this.#silenceMs = silenceMs;
    this.#cancelSilenceTimer?.();
    this.#cancelSilenceTimer = undefined;
    this.#lastSeenAt = this.#deps.clock.now();
    if (silenceMs > 0 && this.#state !== 'closed') this.#armSilenceTimer();
  }

  /**
   * Suspends or resumes the silence timeout, and restarts it. The owner suspends it while it delays a packet. Many
   * clients send no ping while they wait for the response, and would be disconnected for a silence that the server has
   * caused.
   */
  suspendSilenceTimeout(isSuspended: boolean): void {
    this.#isSilenceSuspended = isSuspended;
    this.#lastSeenAt = this.#deps.clock.now();
  }

  /** Continues after `onFrame` has returned `wait`. */
  proceed(): void {
    if (this.closed || !this.#isOwnerWaiting) return;
    const { hasBacklog } = this;
    this.#isOwnerWaiting = false;
    if (hasBacklog && this.#writeBudget.isBehind) {
      this.#deferRead();
      return;
    }
    this.#readStartedAt = this.#deps.clock.now();
    this.#applyFramerOutcome(this.#framer.resume(this.#handleFrame));
    if (hasBacklog) this.#writeBudget.countBacklog(this.#deps.clock.now() - this.#readStartedAt);
  }

  /** Sends a packet, or its next part. The caller MUST NOT change the bytes later. */
  send(bytes: Uint8Array): void {
    if (this.closed) return;
    if (this.#outgoing === undefined) this.#outgoing = [bytes];
    else this.#outgoing.push(bytes);
    this.#outgoingBytes += bytes.length;
    this.#writeBudget.countChunk(bytes);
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
    this.#updatePause();
  }

  /** Closes the connection immediately. */
  destroy(): void {
    if (this.#state === 'closed') return;
    this.#beginEnd();
    this.#deps.connection.destroy();
    this.#updatePause();
  }

  /** Drops the unprocessed packets, except that a DISCONNECT among them is still delivered. */
  dropBacklog(): void {
    if (!this.hasBacklog) return;
    const disconnect = this.#dropPackets();
    if (disconnect !== undefined) this.#owner?.onFrame(disconnect);
    if (this.#cancelBacklogTimer !== undefined) this.#close();
  }

  #beginEnd(): void {
    this.#dropPackets();
    this.#state = 'ending';
    // The connection has already reported its end, and will not call `onClosed` again.
    if (this.#cancelBacklogTimer !== undefined) this.#deps.clock.afterTurn(() => this.#close());
  }

  /**
   * Discards the backlog, and reports each PUBLISH (packet type 3) in it as dropped. Returns its DISCONNECT (0xe0), if
   * there is one.
   */
  #dropPackets(): Uint8Array | undefined {
    if (!this.hasBacklog) return undefined;
    let disconnect: Uint8Array | undefined;
    const drop = (packet: Uint8Array): FrameAction => {
      if ((packet[0] ?? 0) >> 4 === 3) this.#owner?.onDropped?.();
      if (packet[0] === 0xe0) disconnect ??= packet;
      return 'more';
    };
    this.#framer.onLarge = drop;
    this.#parseBacklog(drop);
    this.#framer.clear();
    return disconnect;
  }

  #parseBacklog(handle: (packet: Uint8Array) => FrameAction): FrameOutcome {
    const bytes = this.#unread;
    this.#unread = undefined;
    return bytes === undefined ? this.#framer.resume(handle) : this.#framer.push(bytes, handle);
  }

  onBytes(bytes: Uint8Array): void {
    this.#preAuthEntry?.addReceivedBytes(bytes.length);
    if (this.closed) return;
    this.#lastSeenAt = this.#deps.clock.now();
    if (!this.#hasFirstByte && bytes.length > 0) {
      this.#hasFirstByte = true;
      if (this.#owner?.isValidFirstByte?.(bytes[0] ?? 0) === false) {
        this.#owner.onInvalidPacket('malformed');
        return;
      }
    }
    this.#readStartedAt = this.#lastSeenAt;
    if (!this.#writeBudget.isBehind) {
      this.#applyFramerOutcome(this.#framer.push(bytes, this.#handleFrame));
      return;
    }
    this.#unread = new Uint8Array(bytes);
    this.#deferRead();
    this.#updatePause();
  }

  #deferRead(): void {
    this.#isReadDeferred = true;
    this.#writeBudget.whenResumed(() => this.#resumeDeferredRead());
  }

  #resumeDeferredRead(): void {
    this.#isReadDeferred = false;
    this.#lastSeenAt = this.#deps.clock.now();
    this.#readStartedAt = this.#lastSeenAt;
    if (!this.closed) this.#applyFramerOutcome(this.#parseBacklog(this.#handleFrame));
  }

  #onFrame(bytes: Uint8Array): FrameAction {
    const result = this.#owner?.onFrame(bytes) ?? 'stop';
    if (this.closed) return 'stop';
    if (result !== 'more' || !this.#writeBudget.mustWait(this.#readStartedAt)) return result;
    this.#deferRead();
    return 'wait';
  }

  /** Updates the state after a run of the framer, and pauses, resumes or closes the channel accordingly. */
  #applyFramerOutcome(outcome: FrameOutcome): void {
    if (outcome === 'malformed' || outcome === 'too-large') this.#owner?.onInvalidPacket(outcome);
    if (this.closed) return;
    this.#isOwnerWaiting = outcome === 'waiting' && !this.#isReadDeferred;
    // No drain event follows for bytes that the OS accepts immediately, so only bytes that remain buffered may pause
    // reading.
    this.#isFull = this.holdsMoreThan(this.#deps.bufferedBytesMax);
    this.#updatePause();
    if (this.#cancelBacklogTimer !== undefined && !this.hasBacklog) this.#close();
  }

  /**
   * Pauses or resumes reading. A closed channel keeps reading, because a connection reports its end only after its
   * unread bytes.
   */
  #updatePause(): void {
    const shouldPause = !this.closed && (this.#isOwnerWaiting || this.#isFull || this.#isReadDeferred);
    if (shouldPause === this.#isPaused) return;
    this.#isPaused = shouldPause;
    if (shouldPause) this.#deps.connection.pause();
    else this.#deps.connection.resume();
  }

  onDrain(): void {
    if (this.closed) return;
    if (this.#isFull) {
      this.#isFull = false;
      this.#lastSeenAt = this.#deps.clock.now();
      this.#updatePause();
    }
    this.#owner?.onDrain?.();
  }

  #write(): void {
    this.#flushDue = false;
    const chunks = this.#outgoing;
    if (chunks === undefined || this.closed) return;
    const length = this.#outgoingBytes;
    this.#outgoing = undefined;
    this.#outgoingBytes = 0;
    writeJoined(this.#deps.connection, chunks, length);
  }

  onClosed(): void {
    if (!this.hasBacklog) {
      this.#close();
      return;
    }
    // Many clients publish and then close immediately, so the backlog is still processed.
    const { clock } = this.#deps;
    this.#cancelBacklogTimer = clock.setTimer(after(clock.now(), backlogMs), () => this.dropBacklog());
    this.#owner?.onHangUp?.();
  }

  #close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#cancelBacklogTimer?.();
    this.#outgoing = undefined;
    this.#preAuthEntry?.leave();
    this.#cancelSilenceTimer?.();
    this.#owner?.onClosed();
    this.#deps.onGone(this);
  }

  #armSilenceTimer(): void {
    const at = after(this.#lastSeenAt, this.#silenceMs);
    const { clock } = this.#deps;
    // Nearly every client sends something in time. So connections share a timer that fires shortly before the deadline,
    // and only a silent one needs its own.
    this.#cancelSilenceTimer =
      atGridBefore(clock, silenceCheckGridMs, at, () => this.#armSilenceTimer()) ??
      whenOverdue(clock, at, () => this.#checkSilence());
  }

  #checkSilence(): void {
    if (this.closed) return;
    // Silence does not count while the channel itself defers reading. A client that does not read its messages does
    // count as silent.
    if (this.#isOwnerWaiting || this.#isSilenceSuspended || this.#isReadDeferred) {
      this.#lastSeenAt = this.#deps.clock.now();
    }
    if (this.#deps.clock.now() - this.#lastSeenAt >= this.#silenceMs) this.#owner?.onSilence();
    else this.#armSilenceTimer();
  }
}
