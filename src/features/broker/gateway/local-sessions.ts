import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { ConnectedClient } from '../broker-context.ts';
import type { BrokerCounters } from '../broker-counters.ts';
import type { OnOpened, OpenSessionRequest } from '../broker-sessions.ts';
import { mayTakeClientId } from '../machine/client-id-owner.ts';
import { Session, type SessionLimits, type SessionObserver, type Subscription } from '../machine/session.ts';
import type { ConnectionSession } from '../session-entry.ts';

/**
 * The sessions of an MQTT gateway, in place of `BrokerSessions`. Each ends with its connection, and a client id is
 * unique only among the clients of this listener.
 */
export class LocalSessions {
  readonly #clients = new Map<string, ConnectedClient>();
  readonly #counters: BrokerCounters;
  readonly #verifiesUsers: boolean;
  #isStopped = false;

  constructor(counters: BrokerCounters, verifiesUsers: boolean) {
    this.#counters = counters;
    this.#verifiesUsers = verifiesUsers;
  }

  get size(): number {
    return this.#clients.size;
  }

  findClient(clientId: string): ConnectedClient | undefined {
    return this.#clients.get(clientId);
  }

  /** Returns the function to call if the connection closes first. It then takes no client id over. */
  open(client: ConnectedClient, { clientId }: OpenSessionRequest, onOpened: OnOpened): () => void {
    let isAbandoned = false;
    // An admission starts the next queued connection, so a synchronous one could overflow the stack.
    void Promise.resolve().then(() => isAbandoned || this.#open(client, clientId, onOpened));
    return () => void (isAbandoned = true);
  }

  stop(): void {
    this.#isStopped = true;
    for (const client of this.#clients.values()) client.close(codes.stopping, 'the gateway stops');
  }

  #open(client: ConnectedClient, clientId: string, onOpened: OnOpened): void {
    const refusal = this.#isStopped ? codes.unavailable : this.#takeOver(client, clientId);
    if (refusal !== undefined) {
      onOpened(refusal);
      return;
    }
    const session = new LocalSession(clientId, () => void this.#clients.delete(clientId));
    this.#clients.set(clientId, client);
    if (!onOpened(session)) session.end();
  }

  /** Disconnects the client that has this id, or returns the reason code for leaving the id with it. */
  #takeOver({ user }: ConnectedClient, clientId: string): number | undefined {
    const earlier = this.#clients.get(clientId);
    if (earlier === undefined) return undefined;
    const isForeign = this.#verifiesUsers && earlier.user !== user;
    if (isForeign && !mayTakeClientId(clientId, user, earlier.user)) return codes.clientIdInvalid;
    this.#counters.takenOver += 1;
    earlier.close(codes.takenOver, 'another connection has its client id');
    return undefined;
  }
}

/** Commands bypass the session, so it never delivers or queues a message. */
const noQueue: SessionLimits = { queueMax: 0, queueBytesMax: 0, whenFull: 'drop-newest' };
const ignore = (): undefined => undefined;
const noObserver: SessionObserver = { onDelivery: ignore, onEnded: ignore, onIncoming: ignore, onDropped: ignore };

/** A session that is connected to nothing. It has only the client's filters and its open QoS 2 messages. */
class LocalSession implements ConnectionSession {
  readonly clientId: string;
  readonly connection = '';
  readonly session: Session;
  readonly isSessionPresent = false;
  readonly isStored = false;
  readonly hasGroups = false;
  readonly unannouncedCount = 0;
  readonly end: () => void;

  constructor(clientId: string, end: () => void) {
    this.clientId = clientId;
    this.session = new Session(clientId, noObserver, noQueue);
    this.end = end;
  }

  /** Refuses a message that the device gateway has not taken. */
  publish(): number {
    return codes.topicInvalid;
  }

  delay(): number {
    return codes.topicInvalid;
  }

  release(packetId: number): number {
    return this.session.closeIncoming(packetId) ? codes.success : codes.packetIdUnknown;
  }

  async refuse(_packetId: number, code: number): Promise<number> {
    return code;
  }

  subscribe(subscription: Subscription): undefined {
    this.session.subscriptions.set(subscription.text, subscription);
  }

  unsubscribe(text: string): undefined {
    this.session.subscriptions.delete(text);
  }

  isHeld(): boolean {
    return false;
  }

  mayBeQueued(): boolean {
    return false;
  }

  findMessageId(): undefined {}
  joinBatch(): undefined {}
  flushBatch(): void {}
  publishSubscribedEvents(): void {}
  give(): void {}
}
