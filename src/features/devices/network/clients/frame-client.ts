import { bytesToBase64 } from '../../../../base/base64.ts';
import { emptyBytes } from '../../../../base/bytes.ts';
import { ClusterError, errorText } from '../../../../base/errors.ts';
import { textToBytes } from '../../../../base/text.ts';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.ts';
import { within } from '../../../../base/time/waiting.ts';
import { after, type CancelTimer, type MonotonicMs } from '../../../../base/clock.ts';
import type { PeerCertificate } from '../../../../io/transport/connections.ts';
import type {
  AcceptedHandshake,
  ClientBacklog,
  Decoded,
  DisconnectReason,
  DeviceClient,
  DeviceClientHandlers,
  DeviceRef,
  MessageAttempts,
  MessageOutcome,
  TransportMessage,
} from '../../api/device.ts';
import { lineToMessage, messageToLine, noHeaders } from '../framing/topic-line.ts';
import { type Accept, admitAll, type ComponentContext, isAccepted } from './component-context.ts';
import { type DecodedFrame, FrameBacklog, splitReplies } from './frame-backlog.ts';
import { IdleTimer } from './idle-timer.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';

/** A transport that carries whole frames to and from one peer. */
export interface FrameTransport {
  readonly remote: string;
  readonly user?: string | undefined;
  readonly handshake?: AcceptedHandshake;
  /**
   * The listener limits the connections that have not authenticated yet, and this handle counts against that limit. The
   * client calls `leave` on it when the `authenticate` hook admits it, or when its first message is accepted.
   */
  readonly unauthenticated?: UnauthenticatedConnection | undefined;
  /** Frames end with a delimiter and cannot contain arbitrary bytes, so file chunks are sent in Base64. */
  readonly hasDelimiter?: boolean;
  /** Sends a frame. Throws the errors that `DeviceClient.send` rejects with. */
  write(frame: Uint8Array): void;
  /** Pauses or resumes reading, for backpressure. Undefined if the transport has no connection. */
  readonly setReading?: (isReading: boolean) => void;
  /** Ends the connection. No frame may follow. Called once. */
  close(reason: DisconnectReason): void;
  /** Called once, after `close`, when the backlog is gone. Until then, the client counts against `clientsMax`. */
  readonly onFinished?: (reason: DisconnectReason) => void;
}

/** Time for which a frame is retried. It covers a restart of a sink's node, and frees the backlog if none returns. */
const retryMsMax = 300_000;
const backoff: Backoff = { backoffMs: 500, backoffMaxMs: 10_000 };
/** Time for decoding a frame before its turn. The frames before it wait meanwhile. */
const decodeAheadMsMax = 10_000;

/**
 * A device client on TCP, WebSocket or UDP. The transport passes it frames with `onFrame`, and it delivers them to the
 * gateway one at a time and in order.
 *
 * Frames wait in a backlog until the client is admitted, while the listener is paused, and while the gateway is still
 * handling the previous frame. A full backlog pauses reading, or drops frames if there is no connection. The client is
 * closed if it sends no acceptable message within `firstMessageMs`, or later becomes idle.
 *
 * While a command awaits its reply, the waiting frames are decoded early, and only their replies are delivered. The
 * frame that is being handled may be waiting for that very command, or for a failover.
 *
 * These transports have no acknowledgement, so a device never sends a frame again. The backlog therefore outlives the
 * connection, and the gateway gets `onClosed` only after the last frame.
 */
export class FrameClient implements DeviceClient, ClientBacklog {
  sequence = 0;
  readonly clientId: string;
  readonly remote: string;
  user: string | undefined;
  /** The transport has no subscriptions, so a device's commands go to the client of its latest message. */
  readonly takesOver = true;
  /** How long a device stays online after a message. Set only for UDP, which has no connection. */
  readonly onlineForMs: number | undefined;
  allows: DeviceClient['allows'] = admitAll.allows;
  /** Details of the client's login, such as when its secret was issued. Only the WebSocket service sets them. */
  pass: DeviceClient['pass'];
  readonly #context: ComponentContext;
  readonly #transport: FrameTransport;
  readonly #idle: IdleTimer;
  readonly #backlog = new FrameBacklog();
  #handlers: DeviceClientHandlers | undefined;
  /** True until `open`, and while the gateway handles a frame asynchronously. New frames are queued meanwhile. */
  #isBusy = true;
  /** True while `#findReplies` waits. Nothing is delivered meanwhile. */
  #isFindingReplies = false;
  #isReading = true;
  /** The gateway has accepted a message or a subscription of this client. */
  #hasBeenAccepted = false;
  /** A message was accepted since the last `proceed`, so the idle timeout must be reset. */
  #hasNewActivity = false;
  /** Number of frames that were accepted or finally refused. */
  #handledCount = 0;
  /** Callers of `whenHandled`, each with the `#handledCount` that it waits for, in ascending order. */
  #waiters: { readonly count: number; readonly resolve: () => void }[] | undefined;
  /** Set while a frame is being retried. */
  #retry: { readonly attempts: number; readonly untilMs: MonotonicMs; readonly cancel: CancelTimer } | undefined;
  /** This side has closed the transport. */
  #isDisconnected = false;
  /** Nothing more is delivered. */
  #isClosed = false;
  /** Set when either side has ended the transport. The client closes once the backlog is delivered. */
  #endReason: DisconnectReason | undefined;

  constructor(context: ComponentContext, transport: FrameTransport) {
    this.#context = context;
    this.#transport = transport;
    this.clientId = transport.user ?? transport.remote;
    this.remote = transport.remote;
    this.user = transport.user;
    this.onlineForMs = transport.setReading === undefined ? context.settings.onlineForMs : undefined;
    this.#idle = new IdleTimer(context.clock, () => this.#onIdle());
    this.#idle.reset(context.settings.firstMessageMs);
  }

  get backlog(): ClientBacklog {
    return this;
  }

  get handshake(): AcceptedHandshake | undefined {
    return this.#transport.handshake;
  }

  /** Calls the `authenticate` hook, if there is one, and opens the client. */
  async admit(accept: Accept, certificate?: PeerCertificate): Promise<void> {
    if (this.#context.settings.authenticate === undefined) return this.open(accept);
    const { clientId, remote, user } = this;
    const admission = await this.#context.admit({ clientId, remote, user, password: undefined, certificate });
    if (admission.kind === 'refused') return this.close('not-authorized');
    this.allows = admission.allows;
    this.user = admission.user ?? user;
    return this.open(accept);
  }

  /** Hands the client to the gateway, and starts to deliver its frames. */
  open(accept: Accept): void {
    if (this.#isClosed) return;
    if (this.#context.settings.authenticate !== undefined) this.#transport.unauthenticated?.leave();
    this.#context.counters.clients += 1;
    this.#context.counters.accepted += 1;
    accept(this);
    if (this.#endReason !== undefined) this.#handlers?.inbox?.onEnded();
    this.#isBusy = false;
    const device = this.#context.settings.needsLogin === true ? undefined : this.handshake?.device;
    if (device !== undefined) void this.#bringOnline(device);
    this.proceed();
  }

  /**
   * Brings the device of the handshake online. That is a message like any other, so it waits for the backlog of the
   * device's previous connection.
   */
  async #bringOnline(device: DeviceRef): Promise<void> {
    this.#isBusy = true;
    const decoded = { kind: 'online', device } as const;
    const outcome = await this.#handlers?.onMessage({
      topic: '',
      payload: emptyBytes,
      qos: 1,
      headers: noHeaders,
      decoded,
    });
    if (outcome === undefined || !isAccepted(outcome)) {
      return this.discard(outcome === 'not-authorized' ? outcome : 'overloaded');
    }
    this.#onOutcome(outcome);
    this.#isBusy = false;
    return this.proceed();
  }

  /**
   * Subscribes on behalf of a device that is identified by its address, so that it gets commands before it has sent
   * anything.
   */
  subscribe(filter: string): void {
    this.#hasBeenAccepted ||= this.#handlers?.onSubscribe(filter) === 'granted';
    this.onAlive();
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  async send(message: TransportMessage): Promise<void> {
    if (this.#endReason !== undefined) {
      throw new ClusterError('unavailable', `${this.remote} has disconnected`);
    }
    const isEncoded = message.isBytes === true && this.#transport.hasDelimiter === true;
    const outgoing = isEncoded ? { ...message, payload: textToBytes(bytesToBase64(message.payload)) } : message;
    this.#transport.write(this.#context.settings.hasTopics ? messageToLine(outgoing) : outgoing.payload);
    this.#context.counters.sent += 1;
  }

  /** Ends the connection. The backlog is still delivered, unless the gateway would refuse it. */
  close(reason: DisconnectReason): void {
    const isRefused = reason === 'not-authorized' || this.#handlers?.inbox?.isClosed === true;
    if (isRefused || this.#handlers === undefined || this.#pendingCount === 0) return this.discard(reason);
    this.#disconnect(reason);
    // The gateway closes a client in the middle of a takeover, and must finish that before it gets the next frame.
    return this.#context.clock.afterTurn(() => this.proceed());
  }

  discard(reason: DisconnectReason): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#retry?.cancel();
    const droppedCount = this.#backlog.count + (this.#retry === undefined ? 0 : 1);
    this.#context.reportDrop(this.remote, `its connection has ended: ${reason}`, droppedCount);
    this.#backlog.clear();
    this.#disconnect(reason);
    this.#transport.onFinished?.(reason);
    this.#resolveWaiters(Infinity);
    if (this.#handlers === undefined) return;
    this.#context.counters.clients -= 1;
    this.#handlers.onClosed(reason);
  }

  whenHandled(): Promise<void> | undefined {
    if (this.#isClosed || this.#isPaused || this.#pendingCount === 0) return undefined;
    const count = this.#handledCount + this.#pendingCount;
    return new Promise((resolve) => void (this.#waiters ??= []).push({ count, resolve }));
  }

  #resolveWaiters(handledCount: number): void {
    while (this.#waiters?.[0] !== undefined && this.#waiters[0].count <= handledCount) this.#waiters.shift()?.resolve();
  }

  get #pendingCount(): number {
    return this.#backlog.count + (this.#isBusy ? 1 : 0);
  }

  /** A pause does not hold the frames of a client that this side has closed, because its listener may be stopping. */
  get #isPaused(): boolean {
    return this.#context.settings.paused && !this.#isDisconnected;
  }

  #disconnect(reason: DisconnectReason): void {
    if (this.#isDisconnected) return;
    this.#isDisconnected = true;
    this.#idle.stop();
    this.#markEnded(reason);
    this.#transport.close(reason);
  }

  #markEnded(reason: DisconnectReason): void {
    if (this.#endReason !== undefined) return;
    this.#endReason = reason;
    if (!this.#isClosed && this.#pendingCount > 0) this.#handlers?.inbox?.onEnded();
  }

  /**
   * Receives a frame, which is valid only during the call. The caller must call `proceed` after the last frame of a
   * batch.
   */
  readonly onFrame = (frame: Uint8Array): void => {
    const { counters, settings } = this.#context;
    counters.received += 1;
    const isFull = this.#backlog.bytes > settings.bufferedBytesMax && this.#transport.setReading === undefined;
    if (this.#isDisconnected) this.#context.reportDrop(this.remote, 'its connection has ended');
    else if (isFull) this.#context.reportDrop(this.remote, 'more than bufferedMax bytes wait');
    else if (!this.#isBusy && !settings.paused && this.#backlog.count === 0) this.#deliver(frame);
    else this.#backlog.add(frame);
  };

  /** Resets the idle timeout for a keep-alive that is not a message. It does not count as the first message. */
  onAlive(): void {
    if (this.#hasBeenAccepted) this.#idle.reset(this.#context.settings.idleMs);
  }

  /**
   * Called when no more frames will arrive. A device may close immediately after sending, so queued frames are still
   * delivered.
   */
  onEnd(reason: DisconnectReason): void {
    this.#markEnded(reason);
    this.proceed();
  }

  /** Delivers as many queued frames as possible, and updates the idle timeout and the backpressure. */
  proceed(): void {
    const { bufferedBytesMax, idleMs } = this.#context.settings;
    if (!this.#isPaused) this.#deliverBacklog();
    if (this.#isClosed) return;
    this.#resolveWaiters(this.#isPaused ? Infinity : this.#handledCount);
    // Closing the client would take its device offline. A UDP client therefore stays open for twice `onlineForMs`, so
    // that the device's own timeout ends first.
    if (this.#hasNewActivity) this.#idle.reset(this.onlineForMs === undefined ? idleMs : 2 * this.onlineForMs);
    this.#hasNewActivity = false;
    const isReading = this.#backlog.bytes <= bufferedBytesMax;
    if (isReading !== this.#isReading && !this.#isDisconnected) this.#transport.setReading?.(isReading);
    this.#isReading = isReading;
    if (this.#endReason !== undefined && this.#pendingCount === 0) this.discard(this.#endReason);
  }

  #deliverBacklog(): void {
    if (this.#isFindingReplies) return;
    while (!this.#isBusy && this.#backlog.count > 0) {
      const { frame, rest } = this.#backlog.shift();
      if (Array.isArray(rest) && rest.length === 0) this.#onOutcome('taken');
      else this.#deliver(frame, rest);
    }
    const handlers = this.#handlers;
    if (this.#backlog.mayDecodeNext && handlers?.inbox?.awaitsReply === true) void this.#findReplies(handlers);
  }

  /** Delivers the replies in the next frame that is not decoded yet, once the gateway has decoded the current one. */
  async #findReplies(handlers: DeviceClientHandlers): Promise<void> {
    this.#isFindingReplies = true;
    await (handlers.isChecking?.() === true
      ? handlers.whenPublished?.()
      : this.#decodeAhead(this.#backlog.takeToDecode()));
    this.#isFindingReplies = false;
    this.proceed();
  }

  async #decodeAhead(next: DecodedFrame): Promise<void> {
    const { clock, settings } = this.#context;
    const message = this.#toMessage(next.frame);
    const decoding = Promise.resolve(settings.decode(message, this));
    const decoded = await within(clock, decodeAheadMsMax, decoding, 'no result').catch(errorText);
    // After a failure, the frame is decoded again in its turn, where the gateway reports the error.
    if (typeof decoded === 'string' || this.#isClosed) return;
    const { replies, rest } = splitReplies(decoded);
    next.rest = rest;
    if (replies.length > 0) await this.#handlers?.onMessage({ ...message, decoded: replies });
  }

  #toMessage(payload: Uint8Array, attempts?: MessageAttempts): TransportMessage {
    return this.#context.settings.hasTopics
      ? Object.assign(lineToMessage(payload), { attempts })
      : { topic: '', payload, qos: 1, headers: noHeaders, attempts };
  }

  #deliver(payload: Uint8Array, decoded?: Decoded, attempts: MessageAttempts = { hasOneItem: false }): void {
    const message = this.#toMessage(payload, attempts);
    const outcome = this.#handlers?.onMessage(decoded === undefined ? message : { ...message, decoded });
    if (outcome === undefined) return;
    if (typeof outcome === 'string' && outcome !== 'retry') this.#onOutcome(outcome);
    else void this.#awaitOutcome(outcome, { frame: new Uint8Array(payload), rest: decoded }, attempts);
  }

  async #awaitOutcome(
    pending: MessageOutcome | Promise<MessageOutcome>,
    frame: DecodedFrame,
    attempts: MessageAttempts,
  ): Promise<void> {
    this.#isBusy = true;
    const outcome = await pending;
    if (outcome === 'retry') return this.#retryLater(frame, attempts);
    this.#onOutcome(outcome);
    this.#isBusy = false;
    return this.proceed();
  }

  /**
   * Delivers a frame again that the gateway could not accept for now. The later frames wait for it. A connection is
   * closed, which is the only way to tell a device that it should keep its next reports or try another node.
   */
  #retryLater({ frame, rest }: DecodedFrame, earlier: MessageAttempts): void {
    if (this.onlineForMs === undefined) this.close('overloaded');
    if (this.#isClosed) return;
    const { clock, random } = this.#context;
    const { attempts = 0, untilMs = after(clock.now(), retryMsMax) } = this.#retry ?? {};
    const cancel = clock.setTimer(after(clock.now(), retryDelayMs(backoff, attempts, random)), () => {
      this.#isBusy = false;
      this.#deliver(frame, rest, earlier);
      this.proceed();
    });
    this.#retry = { attempts: attempts + 1, untilMs, cancel };
    if (clock.now() >= untilMs) this.discard('overloaded');
  }

  /**
   * Reacts to the final outcome of one frame. A UDP client, recognizable by `onlineForMs`, is closed if none of its
   * frames was ever accepted. Otherwise stray datagrams would fill the listener's table of clients.
   */
  #onOutcome(outcome: MessageOutcome): void {
    this.#handledCount += 1;
    this.#retry = undefined;
    if (isAccepted(outcome)) {
      if (!this.#hasBeenAccepted) this.#transport.unauthenticated?.leave();
      this.#hasBeenAccepted = true;
      this.#hasNewActivity = true;
    } else if (this.onlineForMs !== undefined && !this.#hasBeenAccepted && this.#backlog.count === 0) {
      this.discard('protocol');
    }
  }

  #onIdle(): void {
    const { paused, idleMs, firstMessageMs } = this.#context.settings;
    if (paused) return this.#idle.reset(idleMs);
    // The device is not silent while the gateway handles its frame, which may wait for an earlier connection.
    if (this.#isBusy && this.#handlers !== undefined) return this.#idle.reset(firstMessageMs);
    if (!this.#hasBeenAccepted) {
      this.#context.reportRefusal(
        'timedOut',
        this.remote,
        `no readable message in ${firstMessageMs} ms: check frame and protocol`,
      );
    }
    return this.close('silent');
  }
}
