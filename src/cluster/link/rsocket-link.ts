import { type CancelTimer, type Clock, after, type MonotonicMs } from '../../base/clock.ts';
import { finishNow, type Sliced } from '../../base/time/slices.ts';
import type { ConnectionEnd, InnerConnection } from '../../io/transport/connections.ts';
import {
  type IncomingStream,
  type Link,
  type LinkEndReason,
  type LinkPeer,
  loginOf,
  type Stream,
  type StreamRequest,
  type StreamSink,
} from './api.ts';
import type { ClientScheduler } from './client-scheduler.ts';
import { FrameIntake } from './frame-intake.ts';
import type { EngineEnd, RsocketEffects } from './machine/rsocket-effects.ts';
import { connectionErrorCodes } from './machine/frame.ts';
import type { SlabPool } from './machine/send-buffer.ts';
import type { Setup, SetupRefusal } from './machine/setup.ts';
import type { EngineFactory, LinkEngine } from './link-engine.ts';
import type { LinkOptions } from './link-options.ts';
import { kindBytes, linkMime, bytesMime } from './stream-kinds.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { UnauthenticatedConnection } from '../../io/transport/unauthenticated-limit.ts';
import { SlowReader, type UnreadBytes } from '../../io/transport/unread-bytes.ts';
import { findWriteTimeSlice } from '../../io/transport/write-time-slice.ts';
import { SocketReads } from './socket-reads.ts';

/**
 * Drives one RSocket engine (the protocol's state machine) on one connection: feeds it received bytes, flushes its
 * output, sends keep-alives and detects silence. `LinkHub` creates one for every dialed or accepted connection.
 *
 * States, which only move forward:
 * - `hello`: the peer is not authenticated. Only handshake streams can be opened, and at most `helloBytesMax` bytes are
 *   processed.
 * - `up`: the peer is known, and streams of every kind can be opened.
 * - `draining`: no new streams in either direction. The link closes after the last one.
 * - `ended`: final. It can follow any other state.
 *
 * The end is reported exactly once, first to the open streams and then to the owner, and never synchronously from one
 * of their calls.
 *
 * A peer with the role `stock` is an RSocket client that is not a scalebus program. Such clients, and peers that have
 * logged in with an account, are throttled by the `ClientScheduler`. Peers that have proved the cluster key are not.
 */
export class RsocketLink implements Link, RsocketEffects {
  readonly id: number;
  readonly isDialer: boolean;
  readonly connection: InnerConnection;
  /** True if the connection uses TLS, with certificates or with the key of the handshake. */
  readonly isEncrypted: boolean;
  readonly engine: LinkEngine;
  /** The entry of an accepted connection in the limit of unauthenticated clients, until its handshake ends. */
  unauthenticatedEntry: UnauthenticatedConnection | undefined;
  readonly #owner: LinkOwner;
  readonly #clock: Clock;
  readonly #options: LinkOptions;
  readonly #tickPhaseMs: number;
  /** The node's shared budget for output that clients have not read yet. */
  readonly #unreadBudget: UnreadBytes | undefined;
  /**
   * Tracks the output that an RSocket client or account has not read, and may close the link to free memory. Never set
   * for a peer with the cluster key.
   */
  #slowReader: SlowReader | undefined;
  readonly #scheduler: ClientScheduler;
  /** Throttles the input of an accepted connection. Removed once the peer has proved the cluster key. */
  #intake: FrameIntake | undefined;
  #peer: LinkPeer;
  #state: 'hello' | 'up' | 'draining' | 'ended' = 'hello';
  /** When data last arrived, moved forward by any time in which this process was blocked or not reading. */
  #lastReceivedAt: MonotonicMs;
  /** Silence after which the link ends: the larger of the local option and the value in the peer's SETUP. */
  #lifetimeMs: number;
  #cancelTick: CancelTimer | undefined;
  /** The reason passed to `close`, to be reported when the engine has ended. */
  #closeReason: LinkEndReason | undefined;
  #end: EngineEnd | undefined;
  readonly reads: SocketReads;
  #hasReceived = false;
  /** True while the login in SETUP is being checked. */
  #awaitsLogin = false;
  /**
   * Bytes beyond `helloBytesMax` that arrived while the login is being checked. While this is set, the connection is
   * paused.
   */
  #excess: Uint8Array | undefined;
  /** The reason with which a draining link closes after its last stream. */
  #drainReason: LinkEndReason = 'replaced';

  constructor(deps: LinkDeps) {
    this.id = deps.id;
    this.isDialer = deps.isDialer;
    this.connection = deps.connection;
    this.isEncrypted = deps.isEncrypted;
    this.#owner = deps.owner;
    this.#clock = deps.clock;
    this.#options = deps.options;
    this.#tickPhaseMs = deps.tickPhaseMs;
    this.#unreadBudget = deps.unread;
    this.#scheduler = deps.scheduler;
    const receive = (bytes: Uint8Array): void => this.#read(deps.clock.now(), bytes);
    if (!deps.isDialer) this.#intake = new FrameIntake(deps.scheduler, { connection: deps.connection, receive });
    this.#peer = unknownPeer;
    this.#lastReceivedAt = deps.clock.now();
    this.reads = new SocketReads(this.#lastReceivedAt);
    this.#lifetimeMs = deps.options.lifetimeMs;
    const { connection: target, pool, isDialer: isClient } = deps;
    this.engine = deps.createEngine(
      { isClient, link: this, target, pool, effects: this, now: this.#lastReceivedAt },
      deps.options.engine,
    );
  }

  /** Starts to listen. The side that dialed sends SETUP. */
  start(mimes: SetupMimes = { metadataMime: linkMime, dataMime: bytesMime }): void {
    this.connection.listen({
      onBytes: (bytes) => this.#onBytes(bytes),
      onDrain: () => {
        this.engine.drained();
        this.#countUnread();
      },
      onClosed: (reason) => this.#onClosed(reason),
    });
    if (this.isDialer) {
      const { keepAliveMs, lifetimeMs } = this.#options;
      this.engine.start({ keepAliveMs, lifetimeMs, ...mimes, metadata: emptyBytes, data: emptyBytes });
    }
    this.#tickLater();
  }

  get peer(): LinkPeer {
    return this.#peer;
  }

  /** True if the peer is an RSocket client or an account, and has logged in. */
  #isThrottledClient(): boolean {
    const peer = this.#peer;
    return !this.isDialer && peer !== unknownPeer && (peer.role === 'stock' || peer.account !== undefined);
  }

  get up(): boolean {
    return this.#state === 'up';
  }

  /** True if the link has ended. That may not have been reported yet. */
  get isEnded(): boolean {
    return this.#state === 'ended';
  }

  get bufferedBytes(): number {
    return this.engine.bufferedBytes;
  }

  get payloadMaxBytes(): number {
    return this.engine.payloadMaxBytes;
  }

  /** The ERROR frame that ended the connection, and the side that sent it. */
  get end(): EngineEnd | undefined {
    return this.#end;
  }

  /** Total bytes received on this connection. */
  get receivedBytes(): number {
    return this.reads.bytes;
  }

  /** Time since data last arrived. */
  get quietMs(): number {
    return this.#clock.now() - this.#lastReceivedAt;
  }

  /** True if data arrived since the last call. */
  takeReceivedFlag(): boolean {
    const hasReceived = this.#hasReceived;
    this.#hasReceived = false;
    return hasReceived;
  }

  open(request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full' {
    if (this.#state !== 'up') return 'down';
    // The kind byte before the metadata names the module of a stream. A `stock` peer does not know it, so -1 leaves it
    // out.
    const tag = this.#peer.role === 'stock' ? -1 : kindBytes[request.kind];
    return this.engine.open(tag, request, sink);
  }

  /** Opens a handshake stream, before the link is up. `tag` is the kind byte to send before the metadata. */
  openHandshakeStream(tag: number, request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full' {
    return this.#state === 'hello' ? this.engine.open(tag, request, sink) : 'down';
  }

  /** Marks the link as up: streams of every kind may be opened. */
  bringUp(peer: LinkPeer): void {
    if (this.#state !== 'hello') return;
    this.#peer = peer;
    this.#state = 'up';
    if (this.#isThrottledClient()) {
      this.#intake?.throttle(loginOf(peer));
      if (this.#unreadBudget !== undefined) {
        this.#slowReader = new SlowReader(this.#unreadBudget, () => this.#abort());
      }
    } else this.#intake = undefined;
    // The peer is authenticated, so the small frame size limit of the handshake ends. An account gets its own payload
    // limit.
    this.engine.trust(peer.capabilities, peer.account === undefined ? undefined : this.#options.accountPayloadMaxBytes);
  }

  /**
   * Accepts the SETUP for which `onSetup` returned `'wait'`, and reads what the client has sent since. It MUST follow
   * `bringUp`.
   */
  acceptSetup(): void {
    this.#awaitsLogin = false;
    this.engine.acceptSetup();
    const excess = this.#resume();
    if (excess !== undefined) this.#receive(this.#clock.now(), excess);
    this.#intake?.proceed();
  }

  /** Opens no more streams and refuses those of the peer. Open streams continue; after the last one the link closes. */
  drain(reason: LinkEndReason): void {
    if (this.#state !== 'up') return;
    this.#state = 'draining';
    this.#drainReason = reason;
    this.engine.refuseRequests();
    this.#closeIfDrained();
  }

  /** Sends what is waiting, and ends the link without closing its connection. Further received frames are discarded. */
  releaseConnection(): InnerConnection {
    this.engine.flush(this.#clock.now());
    this.#finish('replaced', false);
    return this.connection;
  }

  /** Closes the link. If `why` is given, the peer gets it in the ERROR frame instead of `reason`. */
  close(reason: LinkEndReason, why?: string): void {
    if (this.#state === 'ended') return;
    if (reason === 'silent' || reason === 'reset') {
      this.#finish(reason, true);
      return;
    }
    this.#closeReason = reason;
    const { connectionError, connectionClose } = connectionErrorCodes;
    // In RSocket, CONNECTION_CLOSE means that open streams may still finish. They will not here, so a peer that is not
    // a scalebus program gets CONNECTION_ERROR instead if it has any.
    const abortsStreams = this.#peer.role === 'stock' && this.engine.streamCount > 0;
    this.engine.shut(reason === 'protocol' || abortsStreams ? connectionError : connectionClose, why ?? reason);
  }

  // Implementation of `RsocketEffects`.

  /**
   * Schedules a flush. `isLone` means that no second frame is expected in this event loop turn, so it may come sooner.
   */
  flushSoon(isLone = false): void {
    const clock = this.#clock;
    if (this.#isThrottledClient()) clock.afterTurn(this.#flushInTimeSlice);
    else if (isLone && clock.afterTurnOrSooner !== undefined) clock.afterTurnOrSooner(this.#flush);
    else clock.afterTurn(this.#flush);
  }

  onSetup(setup: Setup): 'accept' | 'wait' | SetupRefusal {
    this.#lifetimeMs = Math.max(this.#options.lifetimeMs, setup.lifetimeMs);
    const decision = this.#owner.onSetup(this, setup);
    this.#awaitsLogin = decision === 'wait';
    if (this.#awaitsLogin) this.#intake?.hold();
    return decision;
  }

  onRequest(stream: IncomingStream): StreamSink {
    return this.#owner.onRequest(this, stream);
  }

  onMetadataPush(): void {
    // Scalebus peers never send METADATA_PUSH, and one from an RSocket client has no meaning here.
    this.engine.counters.ignored += 1;
  }

  onPeerClosing(): void {
    this.drain('closed');
  }

  onEnd(end: EngineEnd): void {
    if (this.#state === 'ended') return;
    this.#end = end;
    this.#finish(this.#closeReason ?? endReason(end), false);
    this.connection.end();
  }

  onCallbackFailed(error: unknown): void {
    this.#owner.onCallbackFailed(this, error);
  }

  readonly #flush = (): void => {
    this.engine.flush(this.#clock.now());
    this.#onProgress();
  };

  /** Flushes within the time that this node may spend per event loop turn on writing to clients. */
  readonly #flushInTimeSlice = (): void => findWriteTimeSlice(this.#clock).write(this.#flush);

  #onBytes(bytes: Uint8Array): void {
    const now = this.#clock.now();
    this.#lastReceivedAt = now;
    this.#hasReceived = true;
    this.reads.add(now, bytes.length);
    this.unauthenticatedEntry?.addReceivedBytes(bytes.length);
    const excessBytes = this.#state === 'hello' ? this.reads.bytes - this.#options.helloBytesMax : 0;
    if (excessBytes <= 0) {
      this.#receive(now, bytes);
      return;
    }
    // One read can contain SETUP and much more, so process the allowed part first.
    const allowedBytes = Math.max(0, bytes.length - excessBytes);
    this.#receive(now, bytes.subarray(0, allowedBytes));
    this.#onExcess(now, bytes.subarray(allowedBytes));
  }

  /**
   * Handles bytes beyond `helloBytesMax`. RSocket does not confirm a login, so a client cannot know when it may send
   * more: it is paused rather than closed, until the handshake timeout at the latest.
   */
  #onExcess(now: MonotonicMs, bytes: Uint8Array): void {
    if (this.#state !== 'hello') this.#receive(now, bytes);
    else if (this.#awaitsLogin && this.#excess === undefined) {
      this.#excess = new Uint8Array(bytes);
      this.connection.pause();
    } else this.#finish('protocol', true);
  }

  /** Resumes a connection that `#onExcess` paused. Returns the excess bytes, which precede any new ones. */
  #resume(): Uint8Array | undefined {
    const excess = this.#excess;
    this.#excess = undefined;
    if (excess !== undefined) this.connection.resume();
    return excess;
  }

  #receive(now: MonotonicMs, bytes: Uint8Array): void {
    if (this.#intake === undefined) this.#read(now, bytes);
    else if (this.#state !== 'ended') this.#intake.add(bytes);
  }

  #read(now: MonotonicMs, bytes: Uint8Array): void {
    this.engine.receive(now, bytes);
    this.#onProgress();
  }

  /**
   * Updates the count of bytes that the peer has not read. After a graceful close, the connection still sends what it
   * has buffered.
   */
  #countUnread(): void {
    this.#slowReader?.count(this.#state === 'ended' ? this.connection.bufferedBytes : this.engine.bufferedBytes);
  }

  #abort(): void {
    if (this.#state === 'ended') this.connection.destroy();
    else this.#finish('reset', true);
  }

  #onProgress(): void {
    this.#countUnread();
    this.#closeIfDrained();
    this.#owner.onProgress();
  }

  #closeIfDrained(): void {
    if (this.#state === 'draining' && this.engine.streamCount === 0) this.close(this.#drainReason);
  }

  #onClosed(reason: ConnectionEnd): void {
    this.#slowReader?.end();
    const finish = (): void => this.#finish(reason === 'reset' || reason === 'failed' ? 'reset' : 'closed', true);
    if (this.#intake === undefined) finish();
    else this.#intake.afterWaiting(finish);
  }

  /**
   * Schedules the next tick. All links of a node tick at the same moments, so that an idle node wakes up once for all
   * of them.
   */
  #tickLater(): void {
    const now = this.#clock.now();
    const { keepAliveMs } = this.#options;
    const sinceMs = (now + keepAliveMs - this.#tickPhaseMs) % keepAliveMs;
    const due = after(now, keepAliveMs - sinceMs);
    this.#cancelTick = this.#clock.setTimer(due, () => this.#tick(due));
  }

  /**
   * Checks for silence and sends a KEEPALIVE if one is due. Time in which this process was blocked does not count as
   * silence, so a late tick moves `#lastReceivedAt` by its delay. The decision waits until the end of the turn, when
   * bytes waiting in the socket have normally been read.
   */
  #tick(due: MonotonicMs): void {
    const now = this.#clock.now();
    this.#lastReceivedAt = after(this.#lastReceivedAt, Math.min(now - due, now - this.#lastReceivedAt));
    // A peer does not count as silent while this side has paused reading.
    if (this.#excess !== undefined || this.#intake?.isWaiting === true) this.#lastReceivedAt = now;
    const lastReceivedAt = this.#lastReceivedAt;
    if (now - lastReceivedAt > this.#lifetimeMs) {
      this.#clock.afterTurn(() => {
        if (this.#lastReceivedAt === lastReceivedAt) this.#finish('silent', true);
      });
    }
    // With a peer that is not a scalebus program, RSocket requires the side that dialed to send KEEPALIVE regularly.
    // Between scalebus programs, one is needed only if nothing has arrived lately, because the other side responds to
    // it. During the handshake, the other side may already expect TLS.
    const needsKeepAlive =
      this.#peer.role === 'stock' ? this.isDialer : now - lastReceivedAt > this.#options.keepAliveMs / 2;
    if (needsKeepAlive && this.#state !== 'hello') this.engine.keepAlive();
    this.#owner.onTick(this);
    this.#tickLater();
  }

  /**
   * Ends the link, and with `shouldDestroy` also destroys the connection. The streams and the owner are notified after
   * this turn, so never inside one of their own calls.
   */
  #finish(reason: LinkEndReason, shouldDestroy: boolean): void {
    if (this.#state === 'ended') return;

    this.#state = 'ended';
    if (shouldDestroy) this.#slowReader?.end();
    this.#cancelTick?.();
    this.engine.freeze();
    if (shouldDestroy) this.connection.destroy();
    // Resume reading: a paused connection would never get past its unread bytes to the end.
    this.#resume();
    this.#intake?.clear();
    this.#clock.afterTurn(() => {
      const notifications = this.#notifyEnd(reason);
      if (this.#isThrottledClient()) this.#scheduler.runSliced(loginOf(this.#peer), notifications);
      else finishNow(notifications);
    });
  }

  *#notifyEnd(reason: LinkEndReason): Sliced<void> {
    yield* this.engine.endStreams(reason);
    this.#owner.onEnded(this, reason);
  }
}

export interface LinkDeps {
  readonly id: number;
  readonly isDialer: boolean;
  readonly connection: InnerConnection;
  readonly isEncrypted: boolean;
  readonly owner: LinkOwner;
  readonly clock: Clock;
  readonly pool: SlabPool;
  readonly scheduler: ClientScheduler;
  readonly unread?: UnreadBytes | undefined;
  readonly options: LinkOptions;
  /**
   * Offset of this node's ticks within the keep-alive period. It differs between nodes, so that they do not all send at
   * the same time.
   */
  readonly tickPhaseMs: number;
  readonly createEngine: EngineFactory;
}

/** The owner of a link. */
export interface LinkOwner {
  onSetup(link: RsocketLink, setup: Setup): 'accept' | 'wait' | SetupRefusal;
  onRequest(link: RsocketLink, stream: IncomingStream): StreamSink;
  onCallbackFailed(link: RsocketLink, error: unknown): void;
  /** Bytes were sent or received, so the link may have become idle. */
  onProgress(): void;
  /** Called once per keep-alive period. */
  onTick(link: RsocketLink): void;
  /** Called once, after the link has ended and its streams were notified. */
  onEnded(link: RsocketLink, reason: LinkEndReason): void;
}

/** The peer of a link whose handshake has not finished. */
const unknownPeer: LinkPeer = {
  name: '',
  epoch: 0,
  role: 'stock',
  address: '',
  wireVersion: 0,
  capabilities: new Set(),
};

function endReason(end: EngineEnd): LinkEndReason {
  if (end.by === 'self' || end.code !== connectionErrorCodes.connectionClose) return 'protocol';
  return end.text === 'left' || end.text === 'replaced' ? end.text : 'closed';
}

/** The media types that a SETUP frame announces. */
export interface SetupMimes {
  readonly metadataMime: string;
  readonly dataMime: string;
}
