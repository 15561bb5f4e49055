import type { TurnBudget } from '../../base/time/turn-budget.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { toObjectBytes } from '../../base/heap-bytes.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { toJson } from '../../base/plain-json.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { every } from '../../base/time/every.ts';
import type { Caller } from '../../node/logins/caller.ts';
import { EarlyLogin } from '../../node/logins/logins.ts';
import type { RequestGuard } from '../access/request-guard.ts';
import { errorToBody } from '../../host/operations/live.ts';
import type { ConsoleRequest } from '../http-message.ts';
import { type DeferredMessages, shortMessageBytesMax } from './deferred-messages.ts';
import { SocketFrame } from './socket-frame.ts';
import { SocketOutbox, type SocketMessage } from './socket-outbox.ts';
import { countExpansions, type SessionParts, SocketSession } from './socket-session.ts';
import { heapCosts } from '../../cluster/access/machine/quotas.ts';
import { tenantTurnsOf } from '../../cluster/bus/tenant-turns.ts';
import type { Holding, Usage } from '../../cluster/access/usage.ts';
import { SlowReader, type UnreadBytes } from '../../io/transport/unread-bytes.ts';
import { findWriteTimeSlice } from '../../io/transport/write-time-slice.ts';

/** The part of a WebSocket that a connection uses. */
export interface ClientSocket {
  readonly bufferedAmount: number;
  send(text: SocketMessage, options: { readonly binary: false }, written: () => void): void;
  ping(): void;
  pause(): void;
  resume(): void;
  close(code: number, reason: string): void;
  terminate(): void;
}

/** Dependencies that all connections share. */
export interface ConnectionParts extends Pick<
  SessionParts,
  'node' | 'operations' | 'audit' | 'droppedCounter' | 'streamItemBudget' | 'eventMessages'
> {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly usage: Usage;
  readonly unsentBytes: UnreadBytes;
  readonly deferredMessages: DeferredMessages;
  /**
   * Limits the bytes of first (login) messages that are processed per turn of the event loop. Hundreds can arrive in
   * one turn.
   */
  readonly loginBudget: TurnBudget;
  /**
   * Limits how many subscription patterns are processed per turn of the event loop. A pattern with alternatives expands
   * to one pattern for each combination, so a short message can be expensive, and hundreds of them can arrive in one
   * turn.
   */
  readonly patternBudget: TurnBudget;
  readonly guard: Pick<RequestGuard, 'findCaller' | 'checkOrigin' | 'checkTenant' | 'watchLogin'>;
}

/** Deadline for the first message, and the interval of pings and login checks. */
const tickMs = 10_000;
const asText = { binary: false } as const;
const silentTicksMax = 3;
const helloLengthMax = 32_768;
const helloFirstMessage = 'send {"type":"hello","id":0} first, and wait for its result';
/** Fixed cost of a login in the `firstMessages` budget, as an equivalent number of bytes. */
const firstMessageCost = 2000;
/** Unsent bytes above which events are dropped and streams are paused. */
const fullBytes = 1024 * 1024;
/** Replaces `fullBytes` while the node's clients together have much unsent data. */
const fullBytesUnderPressure = 65_536;
/** Heap bytes that a socket uses for each queued message, however short. */
const queuedMessageHeapBytes = 512;
/**
 * Unsent bytes above which the client is disconnected. Responses are never dropped, so this bounds a client that does
 * not read them.
 */
const unsentBytesMax = 16 * 1024 * 1024;

/**
 * The connection of one WebSocket client of the console: its login, heartbeat and flow control. `SocketListener` feeds
 * it the socket's events, and after the login a `SocketSession` handles the messages.
 *
 * `#phase` is `new` until the `hello` message, then `greeted`, and finally `ended`. `#session` exists once the
 * credentials are accepted, and any earlier second message is a protocol error. The login is checked again every
 * `tickMs` and whenever it may have ended.
 *
 * Messages are handled in order. One is deferred if it is long, if it expands to many patterns, or if its tenant has
 * used its share of the node's processing time, which is limited so that no tenant can starve the others. Later
 * messages then queue behind it and the socket is paused. Messages that were received before the socket closed are
 * still handled.
 *
 * Output is bounded. Above `fullBytes`, events are dropped and streams pause until half of that has drained. Above
 * `unsentBytesMax`, the socket is terminated.
 */
export class SocketConnection {
  readonly #parts: ConnectionParts;
  readonly #socket: ClientSocket;
  /** Called once the login has succeeded, so that the listener stops counting the connection as unauthenticated. */
  readonly #onAdmitted: () => void;
  /** Counts this connection's unsent bytes against the limit of the node, which may terminate the socket. */
  readonly #unsentBytesTracker: SlowReader;
  readonly #outbox: SocketOutbox;
  /** The upgrade request. The credentials of the `hello` message are added to it for all login checks. */
  #request: ConsoleRequest;
  #phase: 'new' | 'greeted' | 'ended' = 'new';
  /** Result of the latest login check. Undefined before the login. */
  #caller: Caller | undefined;
  /** Counts the resources of this connection against its user's quotas. Undefined before the login. */
  #quotaUsage: Holding | undefined;
  #session: SocketSession | undefined;
  #cancelTick: CancelTimer;
  #unlisten: Unlisten | undefined;
  /** Number of messages that are queued in the socket behind others. */
  #queuedCount = 0;
  /** Ticks since the last message or pong from the client. */
  #silentTicks = 0;
  /** True from when the session finds the connection full until the output has drained to half of the limit. */
  #wasFull = false;
  /**
   * Number of messages in `deferredMessages`: a long or costly one, and those that followed it. The socket is paused while
   * there are any.
   */
  #deferredCount = 0;
  /**
   * Messages that wait until their tenant gets processing time again. They come after those of `#deferredCount`. The
   * socket is paused while there are any.
   */
  readonly #throttledMessages: Uint8Array[] = [];
  /** True once the socket has closed. Messages that were already received may still be queued. */
  #isClosed = false;
  /** True once the socket is closed or terminated, so that nothing can be sent. */
  #isOutputClosed = false;
  #hasReceivedMessage = false;

  constructor(parts: ConnectionParts, socket: ClientSocket, request: ConsoleRequest, onAdmitted: () => void) {
    this.#parts = parts;
    this.#socket = socket;
    this.#request = request;
    this.#onAdmitted = onAdmitted;
    this.#unsentBytesTracker = new SlowReader(parts.unsentBytes, () => this.#terminate());
    this.#outbox = new SocketOutbox(findWriteTimeSlice(parts.clock), {
      write: (text) => {
        const isBehind = socket.bufferedAmount > 0;
        if (isBehind) this.#countQueued(1);
        socket.send(text, asText, isBehind ? this.#onQueuedWritten : this.#onWritten);
        this.updateUnsentBytes();
      },
      isBehind: () => socket.bufferedAmount > 0,
      waitingMax: () => this.#findFullBytes() / 2,
    });
    this.#cancelTick = this.#startTicks();
  }

  onMessage(bytes: Uint8Array): void {
    if (this.#phase === 'ended') return;
    // Any message shows that the client is alive, as a pong does.
    this.onPong();
    const { loginBudget: firstMessages } = this.#parts;
    const isFirst = !this.#hasReceivedMessage;
    const cost = firstMessageCost + Math.min(bytes.length, helloLengthMax);
    this.#hasReceivedMessage = true;
    if (!isFirst && this.#session === undefined) this.end(new ClusterError('protocol', helloFirstMessage));
    else if (!isFirst || firstMessages.take(cost)) this.#readOrThrottle(bytes);
    else void firstMessages.runLater(cost, () => this.#readOrThrottle(bytes));
  }

  #readOrThrottle(bytes: Uint8Array): void {
    if (this.#throttledMessages.length === 0 && this.#chargeTenant()) {
      this.#read(bytes);
      return;
    }
    this.#throttledMessages.push(bytes);
    this.#socket.pause();
  }

  /**
   * Counts one message against the processing time of the caller's tenant. Returns false if the tenant has used up its
   * time, and `#onTenantResumed` is then called when it may continue.
   */
  #chargeTenant(): boolean {
    const tenant = this.#caller?.tenant;
    if (tenant === undefined || this.#phase === 'ended') return true;
    const tenantScheduler = tenantTurnsOf(this.#parts.clock);
    const isUsedUp = tenantScheduler.mustWait(tenant);
    if (isUsedUp) tenantScheduler.wait(tenant, this.#onTenantResumed);
    else tenantScheduler.count(tenant, 1);
    return !isUsedUp;
  }

  readonly #onTenantResumed = (): void => {
    for (
      let next = this.#throttledMessages[0];
      next !== undefined && this.#chargeTenant();
      next = this.#throttledMessages[0]
    ) {
      this.#read(next);
      this.#throttledMessages.shift();
    }
    this.#resumeIfDrained();
  };

  #read(bytes: Uint8Array): void {
    if (this.#phase === 'ended') return;
    try {
      if (this.#caller !== undefined && (this.#deferredCount > 0 || bytes.length > shortMessageBytesMax)) {
        this.#defer(this.#caller, bytes);
        return;
      }
      const text = bytesToText(bytes);
      if (this.#session === undefined && text.length > helloLengthMax) {
        throw new ClusterError('too-large', `the first message has more than ${helloLengthMax} characters`);
      }
      const frame = new SocketFrame(text);
      if (this.#caller !== undefined && !this.#chargeExpansions(frame)) this.#defer(this.#caller, bytes);
      else if (this.#session !== undefined) this.#session.handle(frame);
      else if (frame.type === 'hello' && this.#phase === 'new') {
        this.#phase = 'greeted';
        this.#request = withCredentials(this.#request, frame);
        void this.#checkLogin((caller) => this.#admit(caller, frame.id));
      } else throw new ClusterError('protocol', helloFirstMessage);
    } catch (error) {
      this.end(error);
    }
  }

  /** Counts the patterns of a subscription against `patternBudget`. Returns false if it must be deferred. */
  #chargeExpansions(frame: SocketFrame): boolean {
    const count = countExpansions(frame);
    return count === 0 || this.#parts.patternBudget.take(count);
  }

  #defer({ name }: Caller, bytes: Uint8Array): void {
    this.#parts.deferredMessages.add(name, bytes.length, () => this.#handleDeferred(bytes));
    this.#deferredCount += 1;
    this.#socket.pause();
  }

  onPong(): void {
    this.#silentTicks = 0;
  }

  /** Updates the count of unsent bytes. Call it after the socket has written something by itself, such as a pong. */
  updateUnsentBytes(): void {
    this.#unsentBytesTracker.count(this.#countUnsentBytes() + this.#queuedCount * queuedMessageHeapBytes);
  }

  #countQueued(change: 1 | -1): void {
    this.#queuedCount += change;
    // The number of connections stays the same. Only their heap bytes change.
    this.#quotaUsage?.add('connections', 0, change * queuedMessageHeapBytes);
  }

  /** Handles the close of the socket. Messages that were already received are still handled before the session ends. */
  onClosed(): void {
    this.#isClosed = true;
    this.#isOutputClosed = true;
    this.#outbox.clear();
    this.#unsentBytesTracker.end();
    this.#resumeIfDrained();
  }

  #handleDeferred(bytes: Uint8Array): void {
    try {
      if (this.#phase !== 'ended') this.#session?.handle(new SocketFrame(bytesToText(bytes)));
    } catch (error) {
      this.end(error);
    }
    this.#deferredCount -= 1;
    this.#resumeIfDrained();
  }

  #resumeIfDrained(): void {
    if (this.#deferredCount + this.#throttledMessages.length > 0) return;
    if (this.#isClosed) this.#release();
    else this.#socket.resume();
  }

  #release(): void {
    this.#phase = 'ended';
    this.#cancelTick();
    this.#unlisten?.();
    this.#session?.close();
    this.#quotaUsage?.close();
  }

  /** Sends the reason to the client, and closes the connection. */
  end(cause: unknown): void {
    if (this.#phase === 'ended') return;
    const error = errorToBody(cause);
    this.#send({ type: 'closed', error });
    this.#release();
    // WebSocket close codes: 1001 is "going away", 1008 is "policy violation".
    this.#outbox.finish(() => this.#socket.close(error.code === 'stopped' ? 1001 : 1008, error.code));
    const { clock } = this.#parts;
    // Terminate the socket if the client does not complete the closing handshake.
    this.#cancelTick = clock.setTimer(after(clock.now(), 1000), () => this.#socket.terminate());
  }

  async #checkLogin(onFound: (caller: Caller) => void): Promise<void> {
    try {
      const refusal = this.#describeRefusal();
      const caller = await this.#parts.guard.findCaller(this.#request, this.#caller);
      if (caller === undefined) this.end(new ClusterError(...refusal));
      else if (this.#phase !== 'ended') onFound(caller);
    } catch (error) {
      if (errorToBody(error).code !== 'overloaded' && !(error instanceof EarlyLogin)) {
        this.#parts.logger.warn('the login of a WebSocket client failed', { error });
      }
      this.end(new ClusterError('unavailable', errorText(error)));
    }
  }

  /**
   * Returns the error for a failed login check. Clients do not retry after `unauthorized`, so a node that is still
   * loading its accounts reports `unavailable`.
   */
  #describeRefusal(): readonly ['unauthorized' | 'unavailable', string] {
    if (this.#session !== undefined) return ['unauthorized', 'the login has ended'];
    return this.#parts.node.startup.parts().some(({ name, state }) => name === 'resources' && state === 'starting')
      ? ['unavailable', 'the node is loading its accounts; try again']
      : ['unauthorized', 'the user, password or token is missing or wrong'];
  }

  #admit(initialCaller: Caller, id: number): void {
    const { usage, guard } = this.#parts;
    if (guard.checkTenant(initialCaller.account) !== undefined) {
      this.end(new ClusterError('unauthorized', `tenant ${initialCaller.tenant} is suspended: ask the operator`));
      return;
    }
    const refusal = usage.findRefusal(initialCaller.principal, 'connections');
    if (refusal !== undefined) {
      this.end(new ClusterError('overloaded', refusal.why));
      return;
    }
    this.#quotaUsage = usage.open(initialCaller.principal);
    this.#quotaUsage.add('connections', 1, heapCosts.connection + toObjectBytes(this.#request.headers));
    this.#quotaUsage.allowClosing((why) => this.#closeForHeap(why));
    this.#session = new SocketSession({
      ...this.#parts,
      connectionUsage: this.#quotaUsage,
      clientAddress: this.#request.from,
      caller: () => this.#caller ?? initialCaller,
      send: (message) => this.#send(message),
      sendEvent: (subscription, afterId) => this.#sendEvent(subscription, afterId),
      sendLater: (text, fallback) => this.#outbox.sendLater(text, toJson(fallback)),
      isFull: () => (this.#wasFull ||= this.#isOutputClosed || this.#countUnsentBytes() > this.#findFullBytes()),
      canQueueLongMessage: () => this.#canQueueLongEvent(),
    });
    this.#watchLogin(initialCaller);
    this.#onAdmitted();
    this.#send({ type: 'result', id, value: { version: 1, node: this.#parts.node.name, user: initialCaller.name } });
  }

  /**
   * Closes the connection to free memory. A client that is behind is terminated: it would not receive the reason, and
   * its queued output must be freed immediately.
   */
  #closeForHeap(why: string): void {
    if (this.#socket.bufferedAmount > 0) this.#terminate();
    this.end(new ClusterError('overloaded', why));
  }

  #watchLogin(caller: Caller): void {
    this.#caller = caller;
    this.#unlisten?.();
    this.#unlisten = this.#parts.guard.watchLogin(this.#request, caller, () =>
      this.#checkLogin((found) => this.#watchLogin(found)),
    );
  }

  #send(message: object | string): void {
    if (this.#isOutputClosed) return;
    if (this.#countUnsentBytes() > unsentBytesMax) {
      this.#terminate();
      return;
    }
    this.#outbox.send(typeof message === 'string' ? message : toJson(message));
    this.updateUnsentBytes();
  }

  /**
   * Sends an event, where `afterId` is the JSON of the message after its `id` field. Skips the size check of `#send`,
   * because the session has just found that the connection is not full.
   */
  #sendEvent(id: number, afterId: string): void {
    if (!this.#isOutputClosed && this.#outbox.sendEvent(id, afterId)) this.updateUnsentBytes();
  }

  #terminate(): void {
    this.#isOutputClosed = true;
    this.#outbox.clear();
    this.#unsentBytesTracker.end();
    this.#socket.terminate();
  }

  /**
   * Checks whether another long event may be queued. Its limit is higher than that for other events, unless the node's
   * clients together have much unsent data.
   */
  #canQueueLongEvent(): boolean {
    const bytesMax = this.#parts.unsentBytes.isCrowded ? fullBytesUnderPressure : unsentBytesMax;
    return this.#phase !== 'ended' && !this.#isOutputClosed && this.#countUnsentBytes() <= bytesMax;
  }

  #findFullBytes(): number {
    return this.#parts.unsentBytes.isCrowded ? fullBytesUnderPressure : fullBytes;
  }

  #countUnsentBytes(): number {
    return this.#socket.bufferedAmount + this.#outbox.waitingLength;
  }

  readonly #onWritten = (): void => {
    this.#outbox.onWritten();
    this.updateUnsentBytes();
    if (!this.#wasFull || this.#countUnsentBytes() > this.#findFullBytes() / 2) return;
    this.#wasFull = false;
    this.#session?.onCapacity();
  };

  readonly #onQueuedWritten = (): void => {
    this.#countQueued(-1);
    this.#onWritten();
  };

  #startTicks(): CancelTimer {
    return every(this.#parts.clock, tickMs, () => {
      this.#silentTicks += 1;
      if (this.#phase === 'new' || this.#silentTicks > silentTicksMax) {
        this.end(new ClusterError('deadline-exceeded', 'the client was silent for too long'));
      } else if (this.#session !== undefined) {
        // A browser responds to a ping frame even in a sleeping tab, but its page only sees messages, so both are sent.
        this.#socket.ping();
        this.#send({ type: 'ping' });
        void this.#checkLogin((caller) => this.#watchLogin(caller));
      }
    });
  }
}

/**
 * Adds the credentials of the `hello` message to the request, as an `Authorization` header. Browsers cannot set headers
 * on a WebSocket, and credentials in a URL would appear in logs.
 */
function withCredentials(request: ConsoleRequest, hello: SocketFrame): ConsoleRequest {
  const [user, password = '', token] = ['user', 'password', 'token'].map((name) => hello.findString(name));
  if ((user ?? token) === undefined) return request;
  const secret = token ?? `${user}:${password}`;
  if (secret.length > 8192) throw new ClusterError('unauthorized', 'the credentials have more than 8192 characters');
  const authorization =
    token === undefined ? `Basic ${btoa(String.fromCharCode(...textToBytes(secret)))}` : `Bearer ${token}`;
  return { ...request, headers: { ...request.headers, authorization } };
}
