import { type CancelTimer, type Clock, after, type MonotonicMs } from '../../base/clock.js';
import { finishNow, type Sliced } from '../../base/time/slices.js';
import type { ConnectionEnd, InnerConnection } from '../../io/transport/connections.js';
import type { IncomingStream, Link, LinkEnd, LinkPeer, Stream, StreamRequest, StreamSink } from './api.js';
import type { ClientScheduler } from './client-scheduler.js';
import { FrameIntake } from './frame-intake.js';
import type { EngineEnd, RsocketEffects } from './machine/rsocket-effects.js';
import { connectionErrorCodes } from './machine/frame.js';
import type { SlabPool } from './machine/send-buffer.js';
import type { Setup, SetupRefusal } from './machine/setup.js';
import type { EngineFactory, LinkEngine } from './link-engine.js';
import type { LinkOptions } from './link-options.js';
import { kindBytes, linkMime, bytesMime } from './stream-kinds.js';
import { emptyBytes } from '../../base/bytes.js';
import type { Stranger } from '../../io/transport/stranger-limit.js';
import { SlowReader, type UnreadBytes } from '../../io/transport/unread-bytes.js';
import { findWriteTimeSlice } from '../../io/transport/write-time-slice.js';

/** Runs one RSocket engine on one connection: passes bytes, flushes, sends keep-alives, and reports the end once. */
export class RsocketLink implements Link, RsocketEffects {
  readonly id: number;
  readonly isDialer: boolean;
  readonly connection: InnerConnection;
  readonly engine: LinkEngine;
  /** The place of an accepted connection until its hello is over. */
  stranger: Stranger | undefined;
  readonly #owner: LinkOwner;
  readonly #clock: Clock;
  readonly #options: LinkOptions;
  readonly #tickPhaseMs: number;
  readonly #unread: UnreadBytes | undefined;
  /** Only for an RSocket client or an account. A link that has proved the cluster key is never closed to make space. */
  #reader: SlowReader | undefined;
  readonly #scheduler: ClientScheduler;
  /** Only for an accepted connection, and no longer once it has proved the cluster key. */
  #intake: FrameIntake | undefined;
  #peer: LinkPeer;
  #state: 'hello' | 'up' | 'draining' | 'ended' = 'hello';
  #heardAt: MonotonicMs;
  #lifetimeMs: number;
  #cancelTick: CancelTimer | undefined;
  #closing: LinkEnd | undefined;
  #end: EngineEnd | undefined;
  #receivedBytes = 0;
  #wasHeard = false;
  /** The login in SETUP is being decided. */
  #awaitsLogin = false;
  /** What the last read has brought beyond `helloBytesMax` meanwhile. While it exists, the connection is paused. */
  #excess: Uint8Array | undefined;
  /** Reason of the end that follows when a draining link has no more streams. */
  #drainReason: LinkEnd = 'replaced';

  constructor(deps: LinkDeps) {
    this.id = deps.id;
    this.isDialer = deps.isDialer;
    this.connection = deps.connection;
    this.#owner = deps.owner;
    this.#clock = deps.clock;
    this.#options = deps.options;
    this.#tickPhaseMs = deps.tickPhaseMs;
    this.#unread = deps.unread;
    this.#scheduler = deps.scheduler;
    const receive = (bytes: Uint8Array): void => this.#read(deps.clock.now(), bytes);
    if (!deps.isDialer) this.#intake = new FrameIntake(deps.scheduler, { connection: deps.connection, receive });
    this.#peer = unknownPeer;
    this.#heardAt = deps.clock.now();
    this.#lifetimeMs = deps.options.lifetimeMs;
    const { connection: target, pool, isDialer: isClient } = deps;
    this.engine = deps.createEngine(
      { isClient, link: this, target, pool, effects: this, now: this.#heardAt },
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

  /** The peer is an RSocket client or an account, and has logged in. */
  #isClient(): boolean {
    const peer = this.#peer;
    return !this.isDialer && peer !== unknownPeer && (peer.role === 'stock' || peer.account !== undefined);
  }

  get up(): boolean {
    return this.#state === 'up';
  }

  /** The connection is over. Its end may not have been reported yet. */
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

  /** All bytes that came on this connection. */
  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  /** Time since the last bytes came. */
  get quietMs(): number {
    return this.#clock.now() - this.#heardAt;
  }

  /** Says whether bytes came since the last call. */
  takeHeardFlag(): boolean {
    const wasHeard = this.#wasHeard;
    this.#wasHeard = false;
    return wasHeard;
  }

  open(request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full' {
    if (this.#state !== 'up') return 'down';
    // An RSocket peer that is no node knows no kinds: its metadata is sent unchanged.
    const tag = this.#peer.role === 'stock' ? -1 : kindBytes[request.kind];
    return this.engine.open(tag, request, sink);
  }

  /** Opens a stream of hello, before the link is up. */
  openEarly(tag: number, request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full' {
    return this.#state === 'hello' ? this.engine.open(tag, request, sink) : 'down';
  }

  /** Marks the link as up: streams of every kind may be opened. */
  bringUp(peer: LinkPeer): void {
    if (this.#state !== 'hello') return;
    this.#peer = peer;
    this.#state = 'up';
    if (this.#isClient()) {
      this.#intake?.throttle(peer.account ?? peer.name);
      if (this.#unread !== undefined) this.#reader = new SlowReader(this.#unread, () => this.#cut());
    } else this.#intake = undefined;
    this.engine.trust(peer.capabilities, peer.account === undefined ? undefined : this.#options.accountPayloadMaxBytes);
  }

  /** Accepts the SETUP for which `onSetup` returned `'wait'`, and reads what the client has sent since. It MUST follow `bringUp`. */
  acceptSetup(): void {
    this.#awaitsLogin = false;
    this.engine.acceptSetup();
    const excess = this.#resume();
    if (excess !== undefined) this.#receive(this.#clock.now(), excess);
    this.#intake?.proceed();
  }

  /** Opens no more streams and refuses those of the peer. Open streams continue; after the last one the link closes. */
  drain(reason: LinkEnd): void {
    if (this.#state !== 'up') return;
    this.#state = 'draining';
    this.#drainReason = reason;
    this.engine.refuseRequests();
    this.#closeIfDrained();
  }

  /** The peer gets `why` in place of the reason. */
  close(reason: LinkEnd, why?: string): void {
    if (this.#state === 'ended') return;
    if (reason === 'silent' || reason === 'reset') {
      this.#finish(reason, true);
      return;
    }
    this.#closing = reason;
    const { connectionError, connectionClose } = connectionErrorCodes;
    // CONNECTION_CLOSE promises other RSocket peers that open streams may end first (Error Codes).
    const isCut = this.#peer.role === 'stock' && this.engine.streamCount > 0;
    this.engine.shut(reason === 'protocol' || isCut ? connectionError : connectionClose, why ?? reason);
  }

  // RsocketEffects.

  flushSoon(isLone = false): void {
    const clock = this.#clock;
    if (this.#isClient()) clock.afterTurn(this.#flushInTurn);
    else if (isLone && clock.afterTurnOrSooner !== undefined) clock.afterTurnOrSooner(this.#flush);
    else clock.afterTurn(this.#flush);
  }

  onSetup(setup: Setup): 'accept' | 'wait' | SetupRefusal {
    this.#lifetimeMs = Math.max(this.#options.lifetimeMs, setup.lifetimeMs);
    const answer = this.#owner.onSetup(this, setup);
    this.#awaitsLogin = answer === 'wait';
    if (this.#awaitsLogin) this.#intake?.hold();
    return answer;
  }

  onRequest(stream: IncomingStream): StreamSink {
    return this.#owner.onRequest(this, stream);
  }

  onMetadataPush(): void {
    // No scalebus peer sends it, and that of an RSocket client has no meaning here.
    this.engine.counters.ignored += 1;
  }

  onPeerClosing(): void {
    this.drain('closed');
  }

  onEnd(end: EngineEnd): void {
    if (this.#state === 'ended') return;
    this.#end = end;
    this.#finish(this.#closing ?? endReason(end), false);
    this.connection.end();
  }

  onCallbackFailed(error: unknown): void {
    this.#owner.onCallbackFailed(this, error);
  }

  readonly #flush = (): void => {
    this.engine.flush(this.#clock.now());
    this.#onMoved();
  };

  readonly #flushInTurn = (): void => findWriteTimeSlice(this.#clock).write(this.#flush);

  #onBytes(bytes: Uint8Array): void {
    const now = this.#clock.now();
    this.#heardAt = now;
    this.#wasHeard = true;
    this.#receivedBytes += bytes.length;
    this.stranger?.hear(bytes.length);
    const excessBytes = this.#state === 'hello' ? this.#receivedBytes - this.#options.helloBytesMax : 0;
    if (excessBytes <= 0) {
      this.#receive(now, bytes);
      return;
    }
    // One read can bring SETUP and much more.
    const allowedBytes = Math.max(0, bytes.length - excessBytes);
    this.#receive(now, bytes.subarray(0, allowedBytes));
    this.#onExcess(now, bytes.subarray(allowedBytes));
  }

  /** RSocket does not confirm a login, so a client cannot know when it may send more. The deadline of hello ends its wait. */
  #onExcess(now: MonotonicMs, bytes: Uint8Array): void {
    if (this.#state !== 'hello') this.#receive(now, bytes);
    else if (this.#awaitsLogin && this.#excess === undefined) {
      this.#excess = new Uint8Array(bytes);
      this.connection.pause();
    } else this.#finish('protocol', true);
  }

  /** Returns the bytes that lie before those which come now. */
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
    this.#onMoved();
  }

  /** After a graceful close of the link, the connection still sends what it has. */
  #countUnread(): void {
    this.#reader?.count(this.#state === 'ended' ? this.connection.bufferedBytes : this.engine.bufferedBytes);
  }

  #cut(): void {
    if (this.#state === 'ended') this.connection.destroy();
    else this.#finish('reset', true);
  }

  #onMoved(): void {
    this.#countUnread();
    this.#closeIfDrained();
    this.#owner.onMoved();
  }

  #closeIfDrained(): void {
    if (this.#state === 'draining' && this.engine.streamCount === 0) this.close(this.#drainReason);
  }

  #onClosed(reason: ConnectionEnd): void {
    this.#reader?.end();
    const finish = (): void => this.#finish(reason === 'reset' || reason === 'failed' ? 'reset' : 'closed', true);
    if (this.#intake === undefined) finish();
    else this.#intake.afterWaiting(finish);
  }

  /** All links of a node tick at the same moments, so that an idle node wakes up once for all of them. */
  #tickLater(): void {
    const now = this.#clock.now();
    const { keepAliveMs } = this.#options;
    const sinceMs = (now + keepAliveMs - this.#tickPhaseMs) % keepAliveMs;
    const due = after(now, keepAliveMs - sinceMs);
    this.#cancelTick = this.#clock.setTimer(due, () => this.#tick(due));
  }

  /**
   * Time in which this process was blocked does not count as silence of the peer. So a late tick moves `#heardAt` by its delay, and the
   * decision waits until the end of the turn, when bytes that waited in the socket have usually been read.
   */
  #tick(due: MonotonicMs): void {
    const now = this.#clock.now();
    this.#heardAt = after(this.#heardAt, Math.min(now - due, now - this.#heardAt));
    // A peer that is not read is not silent.
    if (this.#excess !== undefined || this.#intake?.isWaiting === true) this.#heardAt = now;
    const lastHeard = this.#heardAt;
    if (now - lastHeard > this.#lifetimeMs) {
      this.#clock.afterTurn(() => {
        if (this.#heardAt === lastHeard) this.#finish('silent', true);
      });
    }
    // An RSocket server expects KEEPALIVE from its client. Between two nodes one side is enough, because the other answers.
    const isWanted = this.#peer.role === 'stock' ? this.isDialer : now - lastHeard > this.#options.keepAliveMs / 2;
    if (isWanted) this.engine.keepAlive();
    this.#owner.onTick(this);
    this.#tickLater();
  }

  /** Ends the link. Streams and the owner learn it after this turn, so never inside a call of theirs. */
  #finish(reason: LinkEnd, isDead: boolean): void {
    if (this.#state === 'ended') return;

    this.#state = 'ended';
    if (isDead) this.#reader?.end();
    this.#cancelTick?.();
    this.engine.freeze();
    if (isDead) this.connection.destroy();
    // The end of the connection lies behind its unread bytes.
    this.#resume();
    this.#intake?.clear();
    this.#clock.afterTurn(() => {
      const ending = this.#tellEnd(reason);
      if (this.#isClient()) this.#scheduler.runSliced(this.#peer.account ?? this.#peer.name, ending);
      else finishNow(ending);
    });
  }

  *#tellEnd(reason: LinkEnd): Sliced<void> {
    yield* this.engine.endStreams(reason);
    this.#owner.onEnded(this, reason);
  }
}

/** What a link needs. */
export interface LinkDeps {
  readonly id: number;
  readonly isDialer: boolean;
  readonly connection: InnerConnection;
  readonly owner: LinkOwner;
  readonly clock: Clock;
  readonly pool: SlabPool;
  readonly scheduler: ClientScheduler;
  readonly unread?: UnreadBytes | undefined;
  readonly options: LinkOptions;
  /** When in each keep-alive period the links of this node tick. It differs between nodes, so that they do not all send at once. */
  readonly tickPhaseMs: number;
  readonly createEngine: EngineFactory;
}

/** The owner of a link. */
export interface LinkOwner {
  onSetup(link: RsocketLink, setup: Setup): 'accept' | 'wait' | SetupRefusal;
  onRequest(link: RsocketLink, stream: IncomingStream): StreamSink;
  onCallbackFailed(link: RsocketLink, error: unknown): void;
  /** Bytes went in or out: something may have become idle. */
  onMoved(): void;
  /** Once in each keep-alive period. */
  onTick(link: RsocketLink): void;
  /** The link ended and its streams know. Called once. */
  onEnded(link: RsocketLink, reason: LinkEnd): void;
}

const unknownPeer: LinkPeer = {
  name: '',
  epoch: 0,
  role: 'stock',
  address: '',
  wireVersion: 0,
  capabilities: new Set(),
};

function endReason(end: EngineEnd): LinkEnd {
  if (end.by === 'self' || end.code !== connectionErrorCodes.connectionClose) return 'protocol';
  return end.text === 'left' || end.text === 'replaced' ? end.text : 'closed';
}

/** The media types that a SETUP frame announces. */
export interface SetupMimes {
  readonly metadataMime: string;
  readonly dataMime: string;
}
