/**
 * Ensures that each MQTT client id has one connection in the whole cluster, and that its will is published even if the
 * node of that connection fails. Client ids are hashed into _slots_, and this code runs on the slot's owner. It does no
 * I/O: the `journal` collects changed records, notices to other nodes, and _jobs_, which are stored work such as
 * publishing a will. With the command `check`, a node lists the connections that it still has.
 *
 * A persistent session is called _stored_, because it lives in the slot. A `sharedFilter` is the whole filter of a
 * shared subscription, such as `$share/workers/jobs/#`. A client's `holding` counts what its session uses, such as
 * memory, against the quotas of its user.
 */
import type { Sliced } from '../../../../base/time/slices.ts';
import type { Message, MessageFields } from '../../../../io/mqtt/machine/message.ts';
import { codes } from '../../../../io/mqtt/machine/reason-codes.ts';
import { mayTakeClientId } from '../client-id-owner.ts';
import { Session } from '../session.ts';
import { type SlotResponse, done, type ConnectionRef, type OpenCommand, tentativeSuffix } from './commands.ts';
import { encode } from './layout.ts';
import { SlotPacketUses } from './packet-uses.ts';
import { type ClientRecord, type Job, keyPrefixes, recordLayouts } from './records.ts';
import { findRetainer } from './retained-charges.ts';
import { findEndedClient, type SlotJournal } from './slot-journal.ts';
import { findClientOf, isOtherAccount, type SlotClient, SlotQueues } from './slot-queues.ts';
import type { SlotRecords } from './slot-records.ts';
import { SlotSubscriptions } from './slot-subscriptions.ts';
import { bytesToMessage, messageToBytes, withUserProperty } from './stored-message.ts';
import { findTextCost, heapCosts, type Payer, type Quotas } from '../../../../cluster/access/machine/quotas.ts';
import { findTenant } from '../../../../base/tenant-names.ts';
import type { SlotUsage } from './slot-host.ts';

/**
 * The state machine of the client ids in one slot: which connection each has, when its will is published, and when its
 * session ends. `BrokerSlot` calls it for commands, and the driver's tick for deadlines.
 *
 * A client is in one of these states:
 * - `connected`, after `open`.
 * - `away`, after its connection was closed, kicked or taken over.
 * - `lost`, if its node is gone or has restarted, or no longer lists a connection that has a will.
 *
 * In `away` and `lost`, the will is published after its delay, or when the session ends. A clean session ends with its
 * connection, but the record of a lost one remains for `lostRetentionMs`.
 *
 * Invariants:
 * - A client id has at most one connection. `open` ends the previous one first.
 * - A session never passes to another verified user. If the owner of the id arrives, the session ends.
 * - The will is removed from the record in the same commit that adds its job.
 * - After a load, nothing is sent to a connection until its node has sent `check`.
 */
export class SlotClients {
  readonly all: Map<string, SlotClient> = new Map();
  readonly queues: SlotQueues;
  readonly subscriptions: SlotSubscriptions;
  /** Counts how often sessions have reused their QoS 2 packet identifiers, so that resent messages are recognized. */
  readonly packetIdUses: SlotPacketUses;
  readonly #journal: SlotJournal;
  /** The connected clients of each node. */
  readonly #byNode = new Map<string, Set<SlotClient>>();
  /** Sessions that have unsubscribed from a shared subscription during their current connection. */
  readonly #leftGroup = new WeakSet<Session>();
  /** No will is due and no session ends before this time. */
  #dueAt = Number.POSITIVE_INFINITY;

  constructor(journal: SlotJournal) {
    this.#journal = journal;
    this.queues = new SlotQueues(journal, this.all);
    this.subscriptions = new SlotSubscriptions(journal);
    this.packetIdUses = new SlotPacketUses(journal);
  }

  /** Wall time of the next will or session expiry. */
  get dueAt(): number {
    return this.#dueAt;
  }

  /**
   * Loads the clients, subscriptions and queues. Sessions send nothing until the node of their connection has sent
   * `check`, because that node may be on the other side of a partition.
   */
  *load(records: SlotRecords, messages: ReadonlyMap<string, Uint8Array>): Sliced<void> {
    const journal = this.#journal;
    yield* journal.read(
      records,
      'client',
      recordLayouts.client,
      (record, clientId) => void this.#add(clientId, record),
    );
    yield* journal.read(records, 'subscription', recordLayouts.subscription, (record, key) => {
      const client = findClientOf(this.all, record);
      const isShared = record.subscription.group !== undefined && client?.record.state === 'connected';
      if (client !== undefined && (client.record.isStored || isShared)) {
        this.subscriptions.restore(client, this.sessionOf(client), record.subscription);
      } else journal.write(keyPrefixes.subscription + key, undefined);
    });
    yield* this.queues.load(records, messages);
    yield* this.packetIdUses.load(records, (clientId) => this.all.get(clientId)?.record.isStored === true);
    // The route tells the brokers which filters this slot needs messages for.
    if (!records.hasOnly(keyPrefixes.retained)) this.subscriptions.invalidateRoute();
    for (const { job } of journal.waitingJobs) {
      this.#disconnectIfWillIsLate(job);
      // The time slice of the load is used up.
      if (records.isSliceUsedUp()) yield;
    }
  }

  /**
   * Disconnects a client if the will of its earlier connection is still pending, and its current connection did not
   * wait for it.
   *
   * A client typically publishes "online" after connecting, and has "offline" as its will. If the will comes last, the
   * client looks offline, so it must reconnect and publish "online" again. A new connection normally waits for pending
   * wills, so this happens only when the two sides of a partition are merged.
   */
  #disconnectIfWillIsLate(job: Job): void {
    if (job.kind !== 'publish' || job.willId === undefined) return;
    const client = this.all.get(findEndedClient(job) ?? '');
    if (client === undefined) return;
    const { connection } = client.record;
    if (connection.id !== job.willId && !this.#journal.isAwaited(job.willId, connection)) {
      this.disconnect(client, 'lost');
    }
  }

  unload(): void {
    for (const client of this.all.values()) {
      if (client.session !== undefined) this.subscriptions.forgetAll(client, client.session);
      this.#adjustCounts(client, -1);
      client.holding?.close();
    }
  }

  /** Returns the client, if the given connection is its current one. */
  findConnected({ clientId, connection }: ConnectionRef): SlotClient | undefined {
    const client = this.all.get(clientId);
    return client?.record.state === 'connected' && client.record.connection.id === connection ? client : undefined;
  }

  sessionOf(client: SlotClient): Session {
    return (client.session ??= new Session(client.clientId, this.queues, this.#journal.host.limits, client.holding));
  }

  /**
   * Records a new connection, and returns its session or a reason code. A duplicate of the command changes nothing, and
   * succeeds only if its connection is the current one.
   */
  open(command: OpenCommand, isDuplicate: boolean): SlotResponse {
    const code = isDuplicate ? codes.unavailable : (this.#findRefusal(command) ?? this.#checkTentativeOpen(command));
    if (code === undefined) this.#open(command);
    const client = this.findConnected({ clientId: command.clientId, connection: command.connection.id });
    if (client === undefined) return done(code ?? codes.unavailable);
    const { isSessionPresent, isStored } = client.record;
    const subscriptions = [...(client.session?.subscriptions.values() ?? [])];
    const packetIdUses = isStored ? this.packetIdUses.open(command.clientId, command.connection.id) : undefined;
    return { kind: 'opened', isSessionPresent, isStored, subscriptions, ...(packetIdUses && { packetIdUses }) };
  }

  /** Records that the connection has ended. */
  close(client: SlotClient, changes: Partial<ClientRecord> = {}): void {
    client.session?.detach();
    this.#update(client, { state: 'away', leftAt: this.#journal.now, ...changes });
    // If the client's access was revoked, its will must not be published. The node of the connection normally drops it,
    // but that node may have failed, so it is checked here too.
    if (this.#journal.host.isWillRevoked?.(client.clientId, client.record) === true) this.dropWill(client);
    this.subscriptions.onConnection(client);
    this.#applyDeadlines(client);
  }

  /** Ends the connection, if there is one, and notifies its node. */
  disconnect(client: SlotClient, why: 'taken-over' | 'kicked' | 'lost'): void {
    const { connection, state } = client.record;
    if (state !== 'connected') return;
    this.#journal.notify(connection.node, { kind: 'disconnect', connection: connection.id, why }, client.clientId);
    if (why === 'lost') this.#journal.addJob({ kind: 'offline', clientId: client.clientId, connection });
    this.close(client, { state: why === 'lost' ? 'lost' : 'away' });
  }

  /** Ends the session of a client that is not connected. */
  end(client: SlotClient): void {
    if (this.all.get(client.clientId) !== client) return;
    this.#clearSession(client);
    this.#adjustCounts(client, -1);
    client.holding?.close();
    this.all.delete(client.clientId);
    this.packetIdUses.end(client.clientId);
    this.#journal.write(keyPrefixes.client + client.clientId, undefined);
  }

  /** Ends the connection and the session, and publishes no will. */
  revoke(client: SlotClient): void {
    this.dropWill(client);
    this.disconnect(client, 'kicked');
    this.end(client);
  }

  dropWill(client: SlotClient): void {
    this.#update(client, { will: undefined });
  }

  /**
   * Reconciles the records with the connections that a node reports. Returns the connections whose client id is
   * unknown. `source` identifies the current run of the node's broker, and prefixes the ids of its connections.
   */
  check(
    { node, source }: { readonly node: string; readonly source: string },
    connections: readonly ConnectionRef[],
    isDuplicate: boolean,
  ): readonly string[] {
    const listed = new Set(connections.map(({ connection }) => connection));
    for (const client of this.#byNode.get(node) ?? []) {
      const { connection, will } = client.record;
      // A resent `check` has an old list, which may lack connections that were opened since, so it disconnects nobody.
      if (isDuplicate || listed.has(connection.id)) this.queues.attach(client);
      // The broker has closed this connection and published its `offline` event, but a failover has lost the `close`.
      else if (will === undefined && connection.id.startsWith(`${source}-`)) this.close(client);
      else this.disconnect(client, 'lost');
    }
    const unknown: string[] = [];
    for (const { clientId, connection } of connections) {
      const record = this.all.get(clientId)?.record;
      if (record === undefined) unknown.push(connection);
      else if (record.connection.id !== connection) {
        this.#journal.notify(node, { kind: 'disconnect', connection, why: 'taken-over' });
      } else if (record.state !== 'connected') {
        this.#journal.notify(node, { kind: 'disconnect', connection, why: 'lost' });
      }
    }
    return unknown;
  }

  /**
   * Disconnects the clients of nodes that are gone, redistributes shared messages, and handles due wills and expiries.
   */
  tick(isGone: (node: string) => boolean): void {
    for (const [node, clients] of this.#byNode) {
      if (clients.size === 0) this.#byNode.delete(node);
      else if (isGone(node)) for (const client of clients) this.disconnect(client, 'lost');
    }
    for (const [subscription, client] of this.subscriptions.members) this.redistributeShared(client, subscription.text);
    if (this.#journal.now < this.#dueAt) return;
    this.#dueAt = Number.POSITIVE_INFINITY;
    for (const client of this.all.values()) this.#applyDeadlines(client);
  }

  /** Passes a disconnected member's messages of a shared subscription to other members, if one of them is connected. */
  redistributeShared({ clientId, record, session }: SlotClient, sharedFilter: string): void {
    if (record.state === 'connected' || session === undefined || session.sentCount + session.queuedCount === 0) return;
    if (!this.#journal.host.hasConnectedMember(sharedFilter, clientId)) return;
    this.#redistribute(session, (filter) => filter === sharedFilter);
  }

  unsubscribe(client: SlotClient, session: Session, filter: string): void {
    if (session.subscriptions.get(filter)?.group !== undefined) this.#leftGroup.add(session);
    this.subscriptions.delete(client, filter);
  }

  /**
   * Called when a connection has ended. Passes the messages of the groups that the client has left to their other
   * members, because it may no longer be allowed to read them.
   */
  redistributeUnsubscribed({ clientId, session }: SlotClient): void {
    if (session === undefined || !this.#leftGroup.delete(session)) return;
    const { host } = this.#journal;
    this.#redistribute(session, (filter) => !session.subscriptions.has(filter) && host.hasMember(filter, clientId));
  }

  /**
   * Passes a message to another member. If there is none, the shared subscription has ended, and its messages are
   * dropped (MQTT 5, 4.8.2).
   */
  share(sharedFilter: string, message: Message, excludedClientId: string): void {
    const clientId = this.#journal.host.chooseMember(sharedFilter, message, excludedClientId)?.clientId;
    if (clientId !== undefined) {
      this.#journal.addJob({ kind: 'share', message: messageToBytes(message, 0), clientId, shared: sharedFilter });
    }
  }

  #redistribute(session: Session, matches: (sharedFilter: string) => boolean): void {
    for (const { message, shared: sharedFilter = '' } of session.takeShared(matches)) {
      this.share(sharedFilter, message, session.clientId);
    }
  }

  /** Returns the reason code with which an `open` is refused, if any. */
  #findRefusal({ clientId, account, start, expiryMs }: OpenCommand): number | undefined {
    const { counters, limits } = this.#journal.host;
    const existing = this.all.get(clientId);
    if (existing !== undefined) this.#applyDeadlines(existing);
    const record = this.all.get(clientId)?.record;
    // With `reregister`, a node restores the record of an established connection that the slot has lost. It must not
    // take over a newer one.
    if (start === 'reregister') return record === undefined ? undefined : codes.takenOver;
    if (record === undefined || !hasSession(record)) {
      if (counters.sessions >= limits.sessionsMax) return codes.quota;
    } else if (isOtherAccount(record.account, account)) {
      if (!mayTakeClientId(clientId, account, record.account)) return codes.clientIdInvalid;
    } else if (record.isStored) return undefined;
    return expiryMs === 0 ? undefined : this.#findStoreRefusal(clientId, account);
  }

  /** Returns the reason code with which a new stored session is refused, if any. */
  #findStoreRefusal(clientId: string, account: string | undefined): number | undefined {
    const { quotaAccounting } = this.#journal.host;
    if (this.#journal.isStoreFull) return codes.busy;
    const refusal = quotaAccounting?.usage.findRefusal(
      quotaAccounting.payerOf(account, findTenant(clientId)),
      'sessions',
    );
    return refusal === undefined ? undefined : codes.quota;
  }

  /**
   * Refuses a tentative `open`, the first one that a node sends for a CONNECT, if the client id is connected to a live
   * broker.
   *
   * A busy node may process a CONNECT so late that the client has given up and connected elsewhere. Taking over would
   * then end its good connection for a dead one. After this refusal, the node checks that its client is still waiting,
   * and repeats the command as a final one.
   */
  #checkTentativeOpen({ clientId, connection: { id } }: OpenCommand): number | undefined {
    const record = this.all.get(clientId)?.record;
    if (record?.state !== 'connected' || !id.endsWith(tentativeSuffix)) return undefined;
    return this.#journal.host.isBroker(record.connection.node) ? codes.takenOver : undefined;
  }

  #open({ clientId, connection, account, start, expiryMs, will }: OpenCommand): void {
    const previous = this.all.get(clientId);
    // Node clocks differ, but a merge must still see which connection was later.
    const at = Math.max(connection.at, (previous?.record.connection.at ?? 0) + 1);
    if (previous !== undefined) {
      this.disconnect(previous, 'taken-over');
      const isForeign = isOtherAccount(previous.record.account, account);
      if (start === 'clean' || !previous.record.isStored || isForeign) this.end(previous);
    }
    const resumed = this.all.get(clientId);
    // This is the flag Session Present of the CONNACK.
    const isSessionPresent = resumed !== undefined;
    const isStored = isSessionPresent || expiryMs > 0;
    const record: ClientRecord = {
      connection: { ...connection, at },
      state: 'connected',
      leftAt: 0,
      account,
      isStored,
      isSessionPresent,
      expiryMs,
      will,
    };
    const client = resumed ?? this.#add(clientId, record);
    this.#update(client, record);
    // A connection that is registered again already has its CONNACK, so it waits for no will.
    if (start !== 'reregister') this.#journal.awaitWills(clientId, record.connection);
    if (client.session !== undefined) this.queues.renew(client.session);
    this.subscriptions.onConnection(client);
    this.queues.attach(client);
  }

  /** Publishes the will of a disconnected client and ends its session if they are due, and otherwise schedules that. */
  #applyDeadlines(client: SlotClient): void {
    const { now, host } = this.#journal;
    const { state, leftAt, will, expiryMs, isStored } = client.record;
    if (state === 'connected') return;
    if (will !== undefined && now >= leftAt + will.delayMs) this.#publishWill(client);
    if (!isStored) this.#clearSession(client);
    if (!this.#journal.isOver(leftAt, expiryTimeOf(client.record))) this.#scheduleDeadline(client.record);
    else {
      const { sentCount = 0, queuedCount = 0 } = client.session ?? {};
      if (expiryMs > 0) host.onExpired(client.clientId, expiryMs, sentCount + queuedCount);
      this.end(client);
    }
  }

  /** Publishes a pending will, passes shared messages to other members, and deletes the subscriptions and the queue. */
  #clearSession(client: SlotClient): void {
    const { session } = client;
    this.#publishWill(client);
    if (session === undefined) return;
    this.#redistribute(session, () => true);
    this.subscriptions.deleteAll(client, session);
    this.queues.clear(session);
    client.session = undefined;
  }

  #publishWill(client: SlotClient): void {
    const { will, connection, state } = client.record;
    if (will === undefined) return;
    this.#update(client, { will: undefined });
    const original = bytesToMessage(will.message, 0);
    if (original === undefined) return;
    // A retained will is charged to the quota of its user.
    const retainer = original.retain ? findRetainer(client.holding?.payer, client.record.account) : undefined;
    // Both sides of a partition may publish the will of a lost connection, so it gets an id for deduplication.
    const message: MessageFields = state === 'lost' ? withUserProperty(original, 'will-id', connection.id) : original;
    this.#journal.addJob({
      kind: 'publish',
      message: messageToBytes({ ...message, retainer }, this.#journal.now),
      willId: connection.id,
    });
  }

  #add(clientId: string, record: ClientRecord): SlotClient {
    const { quotaAccounting } = this.#journal.host;
    const holding = quotaAccounting?.usage.open(
      new SessionPayer(quotaAccounting, record.account, findTenant(clientId)),
      record.isStored ? 'stored' : 'memory',
    );
    // The client id counts twice, because it is also in the keys of its records.
    const textBytes = findTextCost(clientId, clientId, record.connection.user);
    holding?.add('sessions', record.isStored ? 1 : 0, heapCosts.session + textBytes);
    const client: SlotClient = { clientId, record, session: undefined, holding };
    if (record.isStored) this.sessionOf(client);
    this.all.set(clientId, client);
    this.#adjustCounts(client, 1);
    if (record.state !== 'connected') this.#scheduleDeadline(record);
    return client;
  }

  #update(client: SlotClient, changes: Partial<ClientRecord>): void {
    this.#adjustCounts(client, -1);
    client.record = { ...client.record, ...changes };
    this.#adjustCounts(client, 1);
    this.#journal.write(keyPrefixes.client + client.clientId, encode(recordLayouts.client, client.record));
  }

  /** Lowers `#dueAt` to the next deadline of a disconnected client. */
  #scheduleDeadline(record: ClientRecord): void {
    this.#dueAt = Math.min(
      this.#dueAt,
      expiryTimeOf(record),
      record.leftAt + (record.will?.delayMs ?? Number.POSITIVE_INFINITY),
    );
  }

  /** Adds a client to, or removes it from, the session counters and `#byNode`. */
  #adjustCounts(client: SlotClient, sign: 1 | -1): void {
    const { counters } = this.#journal.host;
    const { state, connection } = client.record;
    if (!hasSession(client.record)) return;
    counters.sessions += sign;
    if (state !== 'connected') counters.sessionsAway += sign;
    else if (sign === -1) this.#byNode.get(connection.node)?.delete(client);
    else this.#byNode.set(connection.node, (this.#byNode.get(connection.node) ?? new Set<SlotClient>()).add(client));
  }
}

/**
 * The user or tenant whose quotas are charged for a session. It looks the quotas up on each access, because a session
 * outlives changes of its account.
 */
class SessionPayer implements Payer {
  readonly owner: string;
  readonly #quotaAccounting: SlotUsage;
  readonly #account: string | undefined;
  readonly #tenant: string | undefined;

  constructor(quotaAccounting: SlotUsage, account: string | undefined, tenant: string | undefined) {
    this.owner = quotaAccounting.payerOf(account, tenant).owner;
    this.#tenant = tenant;
    this.#quotaAccounting = quotaAccounting;
    this.#account = account;
  }

  get quotas(): Quotas {
    return this.#quotaAccounting.payerOf(this.#account, this.#tenant).quotas;
  }

  /** If a tenant pays, this is the user within that tenant, whose own quotas apply too. */
  get part(): Payer | undefined {
    return this.#quotaAccounting.payerOf(this.#account, this.#tenant).part;
  }
}

/** False for a record that only remembers the lost connection of a clean session. */
export function hasSession({ isStored, state }: ClientRecord): boolean {
  return isStored || state === 'connected';
}

function expiryTimeOf({ isStored, state, leftAt, expiryMs }: ClientRecord): number {
  return leftAt + (!isStored && state === 'lost' ? lostRetentionMs : expiryMs);
}

/** How long a lost connection is remembered, so that it can be ended when a partition heals. */
const lostRetentionMs = 86_400_000;
