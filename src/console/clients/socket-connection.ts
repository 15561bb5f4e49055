import type { TurnBudget } from '../../base/time/turn-budget.js';
import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { ClusterError, errorText } from '../../base/errors.js';
import { toObjectBytes } from '../../base/heap-bytes.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import { toJson } from '../../base/plain-json.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { every } from '../../base/time/every.js';
import { finishNow, type Sliced } from '../../base/time/slices.js';
import type { Caller } from '../../node/logins/caller.js';
import { EarlyLogin } from '../../node/logins/logins.js';
import type { RequestGuard } from '../access/request-guard.js';
import { errorToBody } from '../../host/operations/live.js';
import type { ConsoleRequest } from '../http-message.js';
import { type LongMessages, shortMessageBytesMax } from './long-messages.js';
import { SocketFrame } from './socket-frame.js';
import { SocketOutbox, type SocketText } from './socket-outbox.js';
import { countExpansions, type SessionParts, SocketSession } from './socket-session.js';
import { heapCosts } from '../../cluster/access/machine/quotas.js';
import { tenantTurnsOf } from '../../cluster/bus/tenant-turns.js';
import type { Holding, Usage } from '../../cluster/access/usage.js';
import { SlowReader, type UnreadBytes } from '../../io/transport/unread-bytes.js';
import { findWriteTimeSlice } from '../../io/transport/write-time-slice.js';

/** What a connection uses of its WebSocket. */
export interface ClientSocket {
  readonly bufferedAmount: number;
  send(text: SocketText, options: { readonly binary: false }, written: () => void): void;
  ping(): void;
  pause(): void;
  resume(): void;
  close(code: number, reason: string): void;
  terminate(): void;
}

/** What all connections share. */
export interface ConnectionParts extends Pick<
  SessionParts,
  'node' | 'operations' | 'audit' | 'dropped' | 'streamItems'
> {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly usage: Usage;
  readonly unread: UnreadBytes;
  readonly longMessages: LongMessages;
  /** Counts the bytes of messages before a login, of which hundreds can arrive in one turn. */
  readonly firstMessages: TurnBudget;
  /** Counts the patterns that alternatives make. Hundreds of short subscriptions can arrive in one turn, each with its cancellation. */
  readonly expansions: TurnBudget;
  readonly guard: Pick<RequestGuard, 'findCaller' | 'checkSource' | 'checkTenant' | 'follow'>;
}

/** Time for the first message, and between two pings and two checks of the login. */
const tickMs = 10_000;
const asText = { binary: false } as const;
const silentTicksMax = 3;
const helloLengthMax = 32_768;
const helloFirst = 'send {"type":"hello","id":0} first, and wait for its result';
/** A login costs as much as reading this many bytes. */
const firstMessageCost = 2000;
/** Above it, events are dropped and streams wait. */
const fullBytes = 1024 * 1024;
/** The same while much waits for all clients of the node. */
const crowdedFullBytes = 65_536;
/** The heap that a socket takes for each message that waits, however short that is. */
const queuedCost = 512;
/** Answers are never dropped. A client that does not read them is disconnected. */
const waitingBytesMax = 16 * 1024 * 1024;

/** The login and the life of one WebSocket client. */
export class SocketConnection {
  readonly #parts: ConnectionParts;
  readonly #socket: ClientSocket;
  readonly #onAdmitted: () => void;
  readonly #reader: SlowReader;
  readonly #outbox: SocketOutbox;
  #request: ConsoleRequest;
  #phase: 'new' | 'greeted' | 'ended' = 'new';
  #caller: Caller | undefined;
  #holding: Holding | undefined;
  #session: SocketSession | undefined;
  #cancelTick: CancelTimer;
  #unlisten: Unlisten | undefined;
  /** Messages that wait in the socket behind others. */
  #queuedCount = 0;
  #silentTicks = 0;
  #wasFull = false;
  /** A long or costly message, and those that came behind it. The socket is not read meanwhile. */
  #waitingCount = 0;
  /** Messages that wait for the turn of their tenant, behind those of `#waitingCount`. The socket is not read meanwhile. */
  readonly #held: Uint8Array[] = [];
  #isClosed = false;
  /** Nothing reaches the client any more. */
  #isCut = false;
  #hasSpoken = false;

  constructor(parts: ConnectionParts, socket: ClientSocket, request: ConsoleRequest, onAdmitted: () => void) {
    this.#parts = parts;
    this.#socket = socket;
    this.#request = request;
    this.#onAdmitted = onAdmitted;
    this.#reader = new SlowReader(parts.unread, () => this.#terminate());
    this.#outbox = new SocketOutbox(findWriteTimeSlice(parts.clock), {
      write: (text) => {
        const isBehind = socket.bufferedAmount > 0;
        if (isBehind) this.#countQueued(1);
        socket.send(text, asText, isBehind ? this.#onQueuedWritten : this.#onWritten);
        this.countUnread();
      },
      isBehind: () => socket.bufferedAmount > 0,
      waitingMax: () => this.#findFullBytes() / 2,
    });
    this.#cancelTick = this.#startTicks();
  }

  onMessage(bytes: Uint8Array): void {
    if (this.#phase === 'ended') return;
    this.onPong();
    const { firstMessages } = this.#parts;
    const isFirst = !this.#hasSpoken;
    const cost = firstMessageCost + Math.min(bytes.length, helloLengthMax);
    this.#hasSpoken = true;
    if (!isFirst && this.#session === undefined) this.end(new ClusterError('protocol', helloFirst));
    else if (!isFirst || firstMessages.take(cost)) this.#take(bytes);
    else void firstMessages.runLater(cost, () => this.#take(bytes));
  }

  #take(bytes: Uint8Array): void {
    if (this.#held.length === 0 && this.#takeTurn()) return this.#read(bytes);
    this.#held.push(bytes);
    this.#socket.pause();
  }

  /** Returns false if the next message must wait for `#onTurn`. */
  #takeTurn(): boolean {
    const tenant = this.#caller?.tenant;
    if (tenant === undefined || this.#phase === 'ended') return true;
    const turns = tenantTurnsOf(this.#parts.clock);
    const isUsedUp = turns.isUsedUp(tenant);
    if (isUsedUp) turns.wait(tenant, this.#onTurn);
    else turns.count(tenant, 1);
    return !isUsedUp;
  }

  readonly #onTurn = (): void => {
    for (let next = this.#held[0]; next !== undefined && this.#takeTurn(); next = this.#held[0]) {
      this.#read(next);
      this.#held.shift();
    }
    this.#readOn();
  };

  #read(bytes: Uint8Array): void {
    if (this.#phase === 'ended') return;
    try {
      if (this.#caller !== undefined && (this.#waitingCount > 0 || bytes.length > shortMessageBytesMax)) {
        return this.#putOff(this.#caller, bytes);
      }
      const text = bytesToText(bytes);
      if (this.#session === undefined && text.length > helloLengthMax) {
        throw new ClusterError('too-large', `the first message has more than ${helloLengthMax} characters`);
      }
      const frame = finishNow(SocketFrame.read(text));
      if (this.#caller !== undefined && !this.#fitsTurn(frame)) this.#putOff(this.#caller, bytes);
      else if (this.#session !== undefined) this.#session.take(frame);
      else if (frame.type === 'hello' && this.#phase === 'new') {
        this.#phase = 'greeted';
        this.#request = withCredentials(this.#request, frame);
        void this.#checkLogin((caller) => this.#admit(caller, frame.id));
      } else throw new ClusterError('protocol', helloFirst);
    } catch (error) {
      this.end(error);
    }
  }

  #fitsTurn(frame: SocketFrame): boolean {
    const count = countExpansions(frame);
    return count === 0 || this.#parts.expansions.take(count);
  }

  #putOff({ name }: Caller, bytes: Uint8Array): void {
    this.#parts.longMessages.add(name, bytes.length, this.#takeLater(bytes));
    this.#waitingCount += 1;
    this.#socket.pause();
  }

  onPong(): void {
    this.#silentTicks = 0;
  }

  /** Call it after the socket has written something by itself, such as a pong. */
  countUnread(): void {
    this.#reader.count(this.#countWaitingBytes() + this.#queuedCount * queuedCost);
  }

  #countQueued(change: 1 | -1): void {
    this.#queuedCount += change;
    this.#holding?.add('connections', 0, change * queuedCost);
  }

  /** What the client has sent before is still carried out. */
  onClosed(): void {
    this.#isClosed = true;
    this.#isCut = true;
    this.#outbox.clear();
    this.#reader.end();
    this.#readOn();
  }

  *#takeLater(bytes: Uint8Array): Sliced<void> {
    try {
      const frame = this.#phase === 'ended' ? undefined : yield* SocketFrame.read(bytesToText(bytes));
      yield;
      if (frame !== undefined && this.#phase !== 'ended') this.#session?.take(frame);
    } catch (error) {
      this.end(error);
    }
    this.#waitingCount -= 1;
    this.#readOn();
  }

  #readOn(): void {
    if (this.#waitingCount + this.#held.length > 0) return;
    if (this.#isClosed) this.#release();
    else this.#socket.resume();
  }

  #release(): void {
    this.#phase = 'ended';
    this.#cancelTick();
    this.#unlisten?.();
    this.#session?.close();
    this.#holding?.close();
  }

  /** Tells the client why, and closes. */
  end(cause: unknown): void {
    if (this.#phase === 'ended') return;
    const error = errorToBody(cause);
    this.#send({ type: 'closed', error });
    this.#release();
    this.#outbox.finish(() => this.#socket.close(error.code === 'stopped' ? 1001 : 1008, error.code));
    const { clock } = this.#parts;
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

  /** A client gives up after `unauthorized`, so a node that has just started must not say it. */
  #describeRefusal(): readonly ['unauthorized' | 'unavailable', string] {
    if (this.#session !== undefined) return ['unauthorized', 'the login has ended'];
    return this.#parts.node.startup.parts().some(({ name, state }) => name === 'resources' && state === 'starting')
      ? ['unavailable', 'the node is loading its accounts; try again']
      : ['unauthorized', 'the user, password or token is missing or wrong'];
  }

  #admit(first: Caller, id: number): void {
    const { usage, guard } = this.#parts;
    if (guard.checkTenant(first.account) !== undefined) {
      return this.end(new ClusterError('unauthorized', `tenant ${first.tenant} is suspended: ask the operator`));
    }
    const refusal = usage.findRefusal(first.principal, 'connections');
    if (refusal !== undefined) return this.end(new ClusterError('overloaded', refusal.why));
    this.#holding = usage.open(first.principal);
    this.#holding.add('connections', 1, heapCosts.connection + toObjectBytes(this.#request.headers));
    this.#holding.allowClosing((why) => this.#closeForHeap(why));
    this.#session = new SocketSession({
      ...this.#parts,
      holding: this.#holding,
      from: this.#request.from,
      caller: () => this.#caller ?? first,
      send: (message) => this.#send(message),
      sendEvent: (subscription, afterId) => this.#sendEvent(subscription, afterId),
      sendLater: (text, standIn) => this.#outbox.sendLater(text, toJson(standIn)),
      longValues: this.#parts.longMessages.values,
      isFull: () => (this.#wasFull ||= this.#isCut || this.#countWaitingBytes() > this.#findFullBytes()),
      hasCapacity: () => this.#hasCapacity(),
    });
    this.#follow(first);
    this.#onAdmitted();
    this.#send({ type: 'result', id, value: { version: 1, node: this.#parts.node.name, user: first.name } });
  }

  /** A client that is behind would not get the reason, and what waits for it must be freed now. */
  #closeForHeap(why: string): void {
    if (this.#socket.bufferedAmount > 0) this.#terminate();
    this.end(new ClusterError('overloaded', why));
  }

  #follow(caller: Caller): void {
    this.#caller = caller;
    this.#unlisten?.();
    this.#unlisten = this.#parts.guard.follow(this.#request, caller, () =>
      this.#checkLogin((found) => this.#follow(found)),
    );
  }

  #send(message: object | string): void {
    if (this.#isCut) return;
    if (this.#countWaitingBytes() > waitingBytesMax) return this.#terminate();
    this.#outbox.send(typeof message === 'string' || message instanceof Uint8Array ? message : toJson(message));
    this.countUnread();
  }

  /** The session has just found that the connection is not full. */
  #sendEvent(id: number, afterId: string): void {
    if (!this.#isCut && this.#outbox.sendEvent(id, afterId)) this.countUnread();
  }

  #terminate(): void {
    this.#isCut = true;
    this.#outbox.clear();
    this.#reader.end();
    this.#socket.terminate();
  }

  #hasCapacity(): boolean {
    const bytesMax = this.#parts.unread.isCrowded ? crowdedFullBytes : waitingBytesMax;
    return this.#phase !== 'ended' && !this.#isCut && this.#countWaitingBytes() <= bytesMax;
  }

  #findFullBytes(): number {
    return this.#parts.unread.isCrowded ? crowdedFullBytes : fullBytes;
  }

  #countWaitingBytes(): number {
    return this.#socket.bufferedAmount + this.#outbox.waitingLength;
  }

  readonly #onWritten = (): void => {
    this.#outbox.onWritten();
    this.countUnread();
    if (!this.#wasFull || this.#countWaitingBytes() > this.#findFullBytes() / 2) return;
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
        // A browser answers this ping also in a sleeping tab, but only shows a message to its page.
        this.#socket.ping();
        this.#send({ type: 'ping' });
        void this.#checkLogin((caller) => this.#follow(caller));
      }
    });
  }
}

/** A browser cannot set headers for a WebSocket, and a URL would appear in logs. So the first message has the credentials. */
function withCredentials(request: ConsoleRequest, hello: SocketFrame): ConsoleRequest {
  const [user, password = '', token] = ['user', 'password', 'token'].map((name) => hello.findText(name));
  if ((user ?? token) === undefined) return request;
  const secret = token ?? `${user}:${password}`;
  if (secret.length > 8192) throw new ClusterError('unauthorized', 'the credentials have more than 8192 characters');
  const authorization =
    token === undefined ? `Basic ${btoa(String.fromCharCode(...textToBytes(secret)))}` : `Bearer ${token}`;
  return { ...request, headers: { ...request.headers, authorization } };
}
