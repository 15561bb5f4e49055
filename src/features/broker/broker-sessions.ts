/**
 * A client may connect to any node, so the cluster must agree on which connection has its client id. Client ids are
 * hashed into _slots_, and the node that owns a slot records their connections, wills and persistent sessions. This
 * file is the other end, on the node of the connection. It sends _commands_ such as `open` and `close` to the slot, and
 * receives _notices_ from it, such as a packet to send or an order to disconnect. The handshake of each client calls it
 * before CONNACK.
 */
import { toMonotonicMs } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { WindowLimit } from '../../base/time/rate-limit.ts';
import { nextTurn, sleep } from '../../base/time/waiting.ts';
import type { Message } from '../../io/mqtt/machine/message.ts';
import type { WillFields } from '../../io/mqtt/machine/packets.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { RemoteSession } from './machine/remote-session.ts';
import type { ClientSession } from './machine/session.ts';
import {
  type SlotResponse,
  type ClientSummary,
  type DirectNotice,
  done,
  type ConnectionRef,
  type OpenCommand,
  tentativeSuffix,
} from './machine/slot/commands.ts';
import type { ConnectionRecord, DeliveryTerms, WillRecord } from './machine/slot/records.ts';
import { messageToBytes } from './machine/slot/stored-message.ts';
import type { AuthorizerPermissions } from './access/authorizer-permissions.ts';
import { unslicedFiltersMax } from './bus-routes.ts';
import type { ConnectionNotice } from './cluster/broker-cluster.ts';
import { type ConnectionSession, type SessionClient, type SessionDeps, SessionEntry } from './session-entry.ts';

/** The session that a client requests in CONNECT. */
export interface OpenSessionRequest extends Pick<ConnectionRecord, 'user' | 'remote' | 'level' | 'receiveMax'> {
  readonly clientId: string;
  readonly isClean: boolean;
  readonly expiryMs: number;
  readonly will: WillFields | undefined;
  /**
   * Set if an external authorizer decides the client's permissions. It checks the subscriptions of a persistent session
   * before the client gets their messages.
   */
  readonly authorizerPermissions?: AuthorizerPermissions | undefined;
  /** Whether the client has already closed its side. A busy node may process that close much later. */
  readonly isClosing?: () => boolean;
}

/**
 * Receives the session of a client, or the reason code of a refusal. Returns false if the client has disconnected
 * meanwhile.
 */
export type OnOpened = (opened: ConnectionSession | number) => boolean;

interface Connection {
  /** The `open` command that was sent to the slot. */
  openCommand: OpenCommand;
  readonly client: SessionClient;
  /** The open session. Until it is open, a buffer for the notices from its slot. */
  entryOrNotices: SessionEntry | ConnectionNotice[];
  /** True if the connection closed before its CONNACK. */
  isAbandoned: boolean;
}

/**
 * Opens and closes the sessions of this node's connections, and dispatches the notices from their slots. Each
 * connection is recorded in the slot of its client id, which allows only one connection per id in the cluster.
 *
 * Opening a session has these steps:
 * 1. Send `open` to the slot with a tentative connection id, which cannot take over a connection on another node.
 * 2. If the slot reports such a connection, check that the client is still waiting, and send `open` again with a final
 *    id.
 * 3. For a session with subscriptions, wait for the next batch of broadcasts.
 * 4. Wait until the will of the previous connection is published, unless the response says that none is pending.
 * 5. If this node is rejoining the cluster, wait until it has its links back.
 * 6. For a resumed session, wait until the other nodes know its filters.
 * 7. Create the `SessionEntry`, call `onOpened`, and replay the buffered notices.
 *
 * A connection is in `#byId` and `#bySlot` from its `open` until its `close`. A failed or abandoned attempt sends
 * `close` too, because the slot may have recorded it.
 */
export class BrokerSessions {
  readonly #deps: SessionDeps;
  readonly #byId = new Map<string, Connection>();
  readonly #bySlot: readonly Set<OpenCommand>[];
  /**
   * By connection id: cancels the current wait of an opening session, for a batch, for a will or until the other nodes
   * know its filters.
   */
  readonly #waits = new Map<string, () => void>();
  /** Counts recent takeovers by client id. */
  readonly #takeovers = new BoundedMap<string, WindowLimit>(10_000);
  /** False once the broker is stopping. */
  #mayWait = true;

  constructor(deps: SessionDeps) {
    this.#deps = deps;
    this.#bySlot = deps.cluster.allSlots.map(() => new Set());
  }

  /**
   * Requests the session from its slot. `account` is the verified user, and no other user can take the session over.
   *
   * Returns a function to call if the connection closes meanwhile, which removes the connection from the slot again. If
   * it stayed there, the client's next attempt would have to take it over and wait for its will. A client that gives up
   * during that wait would leave another dead connection behind, and might never get in.
   */
  open(
    client: SessionClient,
    request: OpenSessionRequest,
    account: string | undefined,
    onOpened: OnOpened,
  ): () => void {
    const { cluster, clock } = this.#deps;
    const { clientId, user, remote, level, receiveMax, expiryMs } = request;
    const id = cluster.nextId() + tentativeSuffix;
    const openCommand: OpenCommand = {
      kind: 'open',
      clientId,
      connection: { id, node: cluster.peers.self, at: Math.floor(clock.wallMs()), user, remote, level, receiveMax },
      account,
      start: request.isClean ? 'clean' : 'resume',
      expiryMs,
      will: request.will && toWillRecord(request.will, clientId),
    };
    const connection: Connection = { openCommand, client, entryOrNotices: [], isAbandoned: false };
    this.#sendOpen(connection, request, onOpened);
    return () => {
      connection.isAbandoned = true;
      this.#endWait(connection.openCommand.connection.id);
    };
  }

  #sendOpen(connection: Connection, request: OpenSessionRequest, onOpened: OnOpened): void {
    const { cluster } = this.#deps;
    const [{ openCommand }, { authorizerPermissions: asked }] = [connection, request];
    const slot = cluster.slotOf(openCommand.clientId);
    this.#byId.set(openCommand.connection.id, connection);
    this.#bySlot[slot]?.add(openCommand);
    cluster.outbox.post([slot], openCommand, (response) => {
      const proceed = (isAuthorizerOk: boolean): void =>
        this.#awaitBatch(connection, isAuthorizerOk ? response : { kind: 'done', code: codes.unavailable }, onOpened);
      // `takenOver` is the response to a tentative `open` if the client id already has a connection. If the session is
      // `opened` and the client has an authorizer, that must first decide on the stored subscriptions.
      if (response.kind === 'done' && response.code === codes.takenOver) {
        void this.#takeOver(connection, request, onOpened);
      } else if (asked === undefined || response.kind !== 'opened') proceed(true);
      else void asked.prepareFilters(response.subscriptions, []).then(proceed);
    });
  }

  /**
   * Repeats `open` to take over an existing connection of this client id. It first waits briefly in case the new client
   * has already closed its socket (a hang-up), because an abandoned attempt must not end the existing connection.
   */
  async #takeOver(connection: Connection, request: OpenSessionRequest, onOpened: OnOpened): Promise<void> {
    const { cluster, clock } = this.#deps;
    const { openCommand } = connection;
    const untilMs = clock.now() + hangUpMsMax;
    for (let turn = 0; !connection.isAbandoned && clock.now() < untilMs; turn += 1) {
      if (turn >= hangUpTurns && request.isClosing?.() !== true) break;
      // A timer alone can fire in the same turn of the event loop.
      await nextTurn(clock);
      await sleep(clock, 1);
    }
    // Discard the notices for the tentative id, because they may include an order to disconnect. From time to time, the
    // slot fetches this node's connections (`connectionsOf`) and disconnects those that it has not recorded, and it has
    // just declined to record this one.
    connection.entryOrNotices = [];
    if (connection.isAbandoned || !this.#mayWait) {
      this.#onOpened(connection, done(codes.unavailable), onOpened);
      return;
    }
    this.#byId.delete(openCommand.connection.id);
    this.#bySlot[cluster.slotOf(openCommand.clientId)]?.delete(openCommand);
    connection.openCommand = { ...openCommand, connection: { ...openCommand.connection, id: cluster.nextId() } };
    this.#sendOpen(connection, request, onOpened);
  }

  /** Called when the broker stops. From then on, sessions do not wait for other nodes. */
  endWaits(): void {
    this.#mayWait = false;
    for (const connectionId of this.#waits.keys()) this.#endWait(connectionId);
  }

  /**
   * Closes the session of a connection that has ended. With `keepsWill`, the slot publishes the will unless the client
   * reconnects in time.
   */
  leave(entry: ConnectionSession, reason: string, keepsWill: boolean): void {
    const openCommand = this.#byId.get(entry.connection)?.openCommand;
    if (openCommand === undefined) return;
    // Flush the client's messages that wait for a batch, so that the will does not overtake them.
    this.#deps.batching.hurry(openCommand.clientId);
    this.#close(openCommand, entry.session.expiryMs, keepsWill);
    entry.end();
    // Publishes the events that the session has deferred, so that they precede `offline`.
    entry.publishSubscribedEvents();
    this.#deps.events.publish('offline', openCommand, { reason });
  }

  findSession(connectionId: string): ClientSession | undefined {
    return this.#findEntry(connectionId)?.session;
  }

  /** Lists this node's connections in a slot, so that the slot can compare them with its records. */
  connectionsOf(slot: number): readonly ConnectionRef[] {
    return Array.from(this.#bySlot[slot] ?? [], ({ clientId, connection }) => ({
      clientId,
      connection: connection.id,
    }));
  }

  /** Tells the stored sessions of a slot that it is about to resend their messages in flight. */
  onCheck(slot: number): void {
    for (const { connection } of this.#bySlot[slot] ?? []) {
      const session = this.findSession(connection.id);
      if (session instanceof RemoteSession) session.onCheck();
    }
  }

  /** Called when the slot has no record of this connection's client id. */
  onUnknown(connectionId: string): void {
    this.#endWait(connectionId);
    this.#findEntry(connectionId)?.recordAgain();
  }

  /** Adds the details of a clean session, which only this node knows. */
  describe(client: ClientSummary): ClientSummary {
    const session = this.findSession(client.connection.id);
    if (session === undefined) return client;
    return {
      ...client,
      subscriptions: [...session.subscriptions.keys()],
      queued: session.queuedCount,
      inFlight: session.sentCount,
    };
  }

  /**
   * Delivers a message to a connection. Returns false if the connection is not on this node, may not read the topic, or
   * has left the shared subscription.
   */
  deliver(id: string, message: Message, terms: DeliveryTerms): boolean {
    const connection = this.#byId.get(id);
    if (
      connection === undefined ||
      Array.isArray(connection.entryOrNotices) ||
      !connection.client.mayRead(message.topic)
    ) {
      return false;
    }
    if (terms.shared !== undefined && !connection.entryOrNotices.session.subscriptions.has(terms.shared)) return false;
    connection.entryOrNotices.give(message, terms);
    return true;
  }

  /**
   * Handles a notice from a slot: a `direct` message that is not stored, a packet of a stored session to `send`, or an
   * order to `disconnect`. Notices for a session that is still opening are buffered.
   */
  onNotice(notice: ConnectionNotice): void {
    const { cluster } = this.#deps;
    if (notice.kind === 'disconnect') this.#endWait(notice.connection);
    const connection = this.#byId.get(notice.connection);
    const entry = connection?.entryOrNotices;
    if (Array.isArray(entry)) entry.push(notice);
    else if (notice.kind === 'direct') this.#onDirect(notice);
    else if (notice.kind === 'send') {
      if (entry?.session instanceof RemoteSession) {
        const { session } = entry;
        // The packet identifier may be in use on this connection, so only the next one can get a stranded message.
        if (session.isStranded(notice)) {
          connection?.client.close(codes.stopping, 'its session was merged after a partition; connect again');
          return;
        }
        session.onSend(
          notice,
          notice.message && cluster.toMessage(notice.message, 'a queued message', session.clientId),
        );
      }
    } else if (connection !== undefined) {
      if (notice.why === 'taken-over') this.#onTakenOver(connection.openCommand);
      const { code, text } = disconnectReasons[notice.why];
      connection.client.close(code, text);
    }
  }

  #onTakenOver({ clientId, connection: { remote } }: OpenCommand): void {
    const { clock, counters, reports } = this.#deps;
    counters.takenOver += 1;
    const limit = this.#takeovers.get(clientId) ?? new WindowLimit(normalTakeoversMax, takeoverPeriodMs);
    this.#takeovers.set(clientId, limit);
    if (limit.take(clock.now())) return;
    const why = `other connections take its client id again and again, now from the client at ${remote}`;
    reports.add('evicted', clientId, `${why}; give each client its own id`);
  }

  /**
   * Delivers a message that is not stored. `tried` lists the client ids that it was offered to, this one last. If it
   * belongs to a shared subscription and cannot be delivered, another member gets it.
   */
  #onDirect({ connection, message: bytes, terms, tried }: DirectNotice): void {
    const { cluster, reports, passToOtherMember: share } = this.#deps;
    const message = cluster.toMessage(bytes, 'a message of a shared subscription', tried.at(-1));
    if (message === undefined || this.deliver(connection, message, terms)) return;
    if (terms.shared !== undefined) share(terms.shared, message, tried);
    else reports.drop(this.#byId.has(connection) ? 'not-allowed' : 'not-connected', tried.at(-1) ?? '', message.topic);
  }

  /** Cancels the waits of a connection. It loops because ending one wait may start the next. */
  #endWait(connectionId: string): void {
    while (this.#waits.has(connectionId)) this.#waits.get(connectionId)?.();
  }

  /** Delays CONNACK so that the resumed sessions of a batch share one announcement of their filters. */
  #awaitBatch(connection: Connection, response: SlotResponse, onOpened: OnOpened): void {
    const { id } = connection.openCommand.connection;
    const hasFilters = response.kind === 'opened' && response.subscriptions.length > 0;
    const batch =
      hasFilters && this.#mayWait && !connection.isAbandoned ? this.#deps.cluster.batches.join() : undefined;
    if (batch === undefined) {
      this.#awaitWill(connection, response, onOpened);
      return;
    }
    const endWait = (): void => {
      if (this.#waits.get(id) !== endWait) return;
      this.#waits.delete(id);
      this.#awaitWill(connection, response, onOpened);
    };
    this.#waits.set(id, endWait);
    void batch.then(endWait);
  }

  /**
   * Delays CONNACK until the will of the previous connection is published, so that no message of this connection
   * overtakes it.
   */
  #awaitWill(connection: Connection, response: SlotResponse, onOpened: OnOpened): void {
    const {
      clientId,
      connection: { id },
    } = connection.openCommand;
    if (response.kind !== 'opened' || connection.isAbandoned) {
      this.#awaitFilters(connection, response, onOpened);
      return;
    }
    if (response.isSettled === true && this.#mayWait) {
      this.#awaitRejoin(connection, response, onOpened);
      return;
    }
    const endWait = this.#deps.cluster.wills.wait(clientId, (isDone) => {
      this.#waits.delete(id);
      // A stopping broker cannot wait, so the client must try another one.
      this.#awaitRejoin(connection, isDone || this.#mayWait ? response : done(codes.unavailable), onOpened);
    });
    if (this.#mayWait && endWait !== undefined) this.#waits.set(id, endWait);
    else endWait?.();
  }

  /** Delays CONNACK during a rejoin. This follows the wait for the will, because a pause may interrupt that wait. */
  #awaitRejoin(connection: Connection, response: SlotResponse, onOpened: OnOpened): void {
    const { pending } = this.#deps.cluster.rejoin;
    const proceed = (): void => this.#awaitFilters(connection, response, onOpened);
    if (pending === undefined || !this.#mayWait || connection.isAbandoned) proceed();
    else void pending.then(proceed);
  }

  /**
   * Delays CONNACK and the `online` event until the other nodes know the filters of a resumed session. Before that,
   * they would not forward QoS 0 messages to this node. A new subscription delays its SUBACK for this, but a client
   * that resumes its session does not subscribe again.
   */
  #awaitFilters(connection: Connection, response: SlotResponse, onOpened: OnOpened): void {
    const { id } = connection.openCommand.connection;
    const subscriptions =
      response.kind === 'opened' && this.#mayWait && !connection.isAbandoned ? response.subscriptions : [];
    if (response.kind === 'opened' && response.subscriptions.length > unslicedFiltersMax) {
      this.#resumeLarge(connection, response, onOpened);
      return;
    }
    const filters = subscriptions.flatMap(({ group, filter }) => (group === undefined ? [filter] : []));
    const endWait = this.#deps.busRoutes.announceFilters(filters, () => {
      this.#waits.delete(id);
      this.#onOpened(connection, response, onOpened);
    });
    if (endWait !== undefined) this.#waits.set(id, endWait);
  }

  /**
   * Resumes a session with many subscriptions incrementally. The wait is cancelled only for a connection that is
   * ending, which does not need its remaining filters.
   */
  #resumeLarge(connection: Connection, response: Extract<SlotResponse, { kind: 'opened' }>, onOpened: OnOpened): void {
    const { openCommand, client } = connection;
    const entry = new SessionEntry(this.#deps, openCommand, client, { ...response, subscriptions: [] });
    const finish = (): void => {
      this.#waits.delete(openCommand.connection.id);
      this.#onOpened(connection, response, onOpened, entry);
    };
    if (!this.#mayWait || connection.isAbandoned) {
      finish();
      return;
    }
    const endWait = this.#deps.busRoutes.resume(
      response.subscriptions,
      (subscription) => entry.restore(subscription),
      finish,
    );
    this.#waits.set(openCommand.connection.id, endWait);
  }

  #onOpened(connection: Connection, response: SlotResponse, onOpened: OnOpened, resumed?: SessionEntry): void {
    const { openCommand, client, entryOrNotices: bufferedNotices } = connection;
    if (response.kind === 'opened') {
      const entry = resumed ?? new SessionEntry(this.#deps, openCommand, client, response);
      connection.entryOrNotices = entry;
      // Do not delay the first messages for batching: a client that connects once per message waits for each one.
      this.#deps.batching.hurry(openCommand.clientId);
      this.#deps.events.publish('online', openCommand, { sessionPresent: entry.isSessionPresent });
      if (!onOpened(entry)) this.leave(entry, 'the connection ended before CONNACK', false);
    } else {
      // After a timeout, the slot may still record the connection.
      this.#close(openCommand, openCommand.expiryMs, false);
      onOpened(response.kind === 'done' ? response.code : codes.unavailable);
    }
    if (Array.isArray(bufferedNotices)) for (const notice of bufferedNotices) this.onNotice(notice);
  }

  #close(openCommand: OpenCommand, expiryMs: number, keepsWill: boolean): void {
    const { cluster } = this.#deps;
    const { clientId, connection } = openCommand;
    const slot = cluster.slotOf(clientId);
    this.#byId.delete(connection.id);
    this.#bySlot[slot]?.delete(openCommand);
    cluster.outbox.post([slot], { kind: 'close', clientId, connection: connection.id, expiryMs, keepsWill });
  }

  #findEntry(connectionId: string): SessionEntry | undefined {
    const entry = this.#byId.get(connectionId)?.entryOrNotices;
    return Array.isArray(entry) ? undefined : entry;
  }
}

function toWillRecord(will: WillFields, publisher: string): WillRecord {
  const { willDelay = 0, messageExpiry, ...properties } = will.properties;
  const expiresAt = messageExpiry === undefined ? undefined : toMonotonicMs(messageExpiry * 1000);
  return { message: messageToBytes({ ...will, properties, expiresAt, publisher }, 0), delayMs: willDelay * 1000 };
}

/**
 * Turns of the event loop to wait for a hang-up. A close is read a few turns after the CONNECT, even if both arrived
 * long ago.
 */
const hangUpTurns = 4;
/** Upper bound of the wait for a hang-up, for a node whose event loop is slow. */
const hangUpMsMax = 2000;

/**
 * Takeovers per period that count as normal, because a client on a bad network sometimes replaces its own dead
 * connection. More suggest two clients with the same id.
 */
const normalTakeoversMax = 2;
const takeoverPeriodMs = 300_000;

const disconnectReasons = {
  'taken-over': { code: codes.takenOver, text: 'another connection has its client id' },
  kicked: { code: codes.administrative, text: 'an operator disconnected it' },
  // The client is healthy and must reconnect, as after a stop. So it gets no DISCONNECT, after which some clients give
  // up, and its will is marked as caused by the broker.
  lost: { code: codes.stopping, text: 'other nodes have reported it as offline; connect again' },
} as const;
