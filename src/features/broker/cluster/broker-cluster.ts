import type { Clock } from '../../../base/clock.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';
import { Pending } from '../../../base/pending.ts';
import type { Random } from '../../../base/random.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import { Ticker } from '../../../base/time/ticker.ts';
import { uncertaintyMs, dueNowMs, majorityMs } from '../../../base/time/cautious-time.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import { outageMs } from '../../../host/readiness.ts';
import type { Message, MessageFields } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import {
  type AnnouncedChange,
  type SlotResponse,
  type ClientSummary,
  type CommandsRequest,
  type DirectNotice,
  done,
  type Notice,
  type ConnectionRef,
  type PeerReply,
  type PeerRequest,
  type SlotCommand,
} from '../machine/slot/commands.ts';
import type { JobRecord } from '../machine/slot/records.ts';
import type { SlotHost } from '../machine/slot/slot-host.ts';
import { SlotRoutes } from '../machine/slot/slot-routes.ts';
import { bytesToMessage, messageToBytes } from '../machine/slot/stored-message.ts';
import type { Placement } from '../../../state/placement/api.ts';
import type { BrokerCounters } from '../broker-counters.ts';
import type { ClientReports } from '../client-reports.ts';
import type { ResolvedBrokerLimits } from '../options.ts';
import { BroadcastBatches } from './broadcast-batches.ts';
import { type BrokerLinks, BrokerPeers } from './broker-peers.ts';
import { type Effect, EffectWaits } from './effect-waits.ts';
import { HeldTopics } from './held-topics.ts';
import { MissingNodes } from './missing-nodes.ts';
import { NodeNotices } from './node-notices.ts';
import { OfflineEvents, offlineMsMax } from './offline-events.ts';
import type { OtherNodes } from './other-nodes.ts';
import { StoredSubscribers } from './stored-subscribers.ts';
import { OwnedSlots } from './owned-slots.ts';
import { RejoinWait } from './rejoin-wait.ts';
import { RetainedAnnouncer } from './retained-announcer.ts';
import { RetainedIndex } from './retained-index.ts';
import { RetainedWrites } from './retained-writes.ts';
import { RevokedSessions } from './revoked-sessions.ts';
import type { SessionReplication } from './session-replication.ts';
import { SlotOutbox } from './slot-outbox.ts';

export interface BrokerClusterDeps {
  readonly users: SlotHost['quotaAccounting'];
  readonly clock: Clock;
  readonly random: Random;
  readonly log: LimitedLog;
  readonly limits: ResolvedBrokerLimits;
  /** How sessions are replicated. Strict sessions never have two owners, and need two disks. */
  readonly replication: SessionReplication;
  /** True on a node with a data directory. */
  readonly hasDisk: boolean;
  /** Says whether other nodes of the cluster have one. */
  readonly durablePublisher?: { readonly isDurable: boolean } | undefined;
  readonly counters: BrokerCounters;
  readonly reports: ClientReports;
  readonly placement: Placement;
  readonly links: BrokerLinks;
  /** The node's health warnings. */
  readonly health: NodeHealth;
  readonly otherNodes: OtherNodes;
}

/** A notice, which is a message from a slot to a broker, about one connection of that broker. */
export type ConnectionNotice = Extract<Notice, { readonly connection: string }>;

/** Callbacks from `BrokerCluster` into the rest of the broker. */
export interface ClusterHandlers {
  /** Chooses the member of a shared subscription that gets a message. */
  readonly chooseMember: SlotHost['chooseMember'];
  /** Runs a job: work that a slot has stored so that it survives a failover, such as publishing a will. */
  runJob(job: JobRecord, isLate: boolean): Promise<void>;
  onNotice(notice: ConnectionNotice): void;
  connectionsOf(slot: number): readonly ConnectionRef[];
  /** Called before a slot is checked, unless the packets that it has resent for an earlier check may still arrive. */
  onCheck(slot: number): void;
  /** Called when the slot has no record of this connection's client. */
  onUnknown(connection: string): void;
  describe(client: ClientSummary): ClientSummary;
  /** Called with retained messages that this node's subscribers may have missed. Returns a reason code. */
  onChanged(changes: readonly AnnouncedChange[]): number;
  /**
   * Resolves when the `offline` events that this node has published so far have reached the nodes of their subscribers,
   * or after a short timeout.
   */
  whenEventsArrived(): Promise<unknown>;
}

/**
 * One broker's view of the cluster. Sessions and retained messages are partitioned into slots, and each slot is owned
 * by one broker. This class runs the slots of this node, sends commands to any slot through `outbox`, and serves the
 * requests of other brokers.
 *
 * It also caches the route of each slot, which says what messages that slot needs. A `check` command fetches the route,
 * and lets the slot compare its records with this node's connections. A slot is checked at startup, when it moves, when
 * the set of brokers changes, and after a pause of this process.
 *
 * Until the check is confirmed, the route is not trusted and the slot gets every message. At most one check per slot is
 * in flight. The broker is ready once every slot has returned a route.
 */
export class BrokerCluster {
  readonly #ready = new Pending();
  readonly routes: SlotRoutes = new SlotRoutes();
  readonly peers: BrokerPeers;
  readonly outbox: SlotOutbox;
  readonly notices: NodeNotices;
  readonly batches: BroadcastBatches;
  /** Tracks absent nodes that may have sessions of this node's slots. */
  readonly missingNodes: MissingNodes;
  /** Backpressure: the topics whose messages must not be acknowledged now, because some node cannot queue them. */
  readonly held: HeldTopics;
  readonly revokedSessions: RevokedSessions;
  /** Waits until the will of a client's previous connection is published. */
  readonly wills: EffectWaits;
  /** Waits until the QoS 2 messages that a client's slot has stored are published. */
  readonly receipts: EffectWaits;
  readonly retainedWrites: RetainedWrites;
  readonly announcer: RetainedAnnouncer;
  readonly rejoin: RejoinWait;
  readonly allSlots: readonly number[];
  /** Resolves when each slot has responded once. Before that, members of shared subscriptions may be unknown. */
  readonly ready: Promise<void> = this.#ready.promise;
  readonly #deps: BrokerClusterDeps;
  readonly #handlers: ClusterHandlers;
  /** Random id of this broker instance, which prefixes the ids that it generates. */
  readonly #instanceId: string;
  readonly #slots: OwnedSlots;
  readonly #retainedIndex: RetainedIndex;
  /** The slots with a check in flight. The value is true if another check must follow. */
  readonly #needsRecheckBySlot = new Map<number, boolean>();
  /** Time of the last response to a check of each slot. */
  readonly #checkedAtBySlot = new Map<number, number>();
  readonly #ticker: Ticker;
  #tickedAt: number;
  /** Time at which the last gap between ticks of more than `offlineMsMax` ended. */
  #resumedAt = Number.NEGATIVE_INFINITY;
  /** Time of the first tick of the current stall, in which no client can get its session. */
  #stalledAt: number | undefined;
  /** True if the ticker is idle and waits `idleTickMs`, so that the next tick stands for several. */
  #wasIdle = false;
  #idCounter = 0;

  constructor(deps: BrokerClusterDeps, handlers: ClusterHandlers) {
    const { clock, random, links, counters, placement, limits } = deps;
    this.#deps = deps;
    this.#handlers = handlers;
    this.#tickedAt = clock.now();
    this.#ticker = new Ticker(clock, { tickMs, tick: () => this.#tick(), idlePeriodMs: () => this.#findIdleDelay() });
    const wake = (): void => this.#ticker.wake();
    const source = `${random.below(0x1_0000_0000).toString(36)}${random.below(0x1_0000_0000).toString(36)}`;
    this.#instanceId = source;
    this.allSlots = Array.from({ length: limits.slots }, (_, slot) => slot);
    const peers = new BrokerPeers(links, clock, (request, node) => this.#serve(request, node), wake);
    this.peers = peers;
    this.batches = new BroadcastBatches(clock, peers);
    this.missingNodes = new MissingNodes({ ...deps, peers, listReplicaOnlyNodes: this.#listReplicaOnlyNodes });
    // `tried` lists the clients that the message was offered to. The last one is its current recipient.
    const onDropped = ({ tried }: DirectNotice): void =>
      deps.reports.add('droppedFull', tried.at(-1) ?? '', 'too many messages wait for the node of its connection');
    this.notices = new NodeNotices({ clock, peers, source, onDropped, onNotice: (notice) => this.#onNotice(notice) });
    const runJob = (job: JobRecord, isLate: boolean): Promise<void> =>
      this.ready.then(() => handlers.runJob(job, isLate));
    this.revokedSessions = new RevokedSessions(links.self.name, clock, wake);
    this.#retainedIndex = new RetainedIndex(clock);
    this.#slots = new OwnedSlots({
      ...deps,
      host: this.#createHost(),
      notices: this.notices,
      batches: this.batches,
      offline: new OfflineEvents(clock, peers),
      missing: this.missingNodes,
      revoked: this.revokedSessions,
      runJob,
      onMoved: wake,
      onServed: () => {
        wake();
        this.held.update();
      },
    });
    const isCrowded = (): boolean => this.missingNodes.isBufferFull;
    this.held = new HeldTopics({
      ...deps,
      peers,
      isMissingBufferFull: isCrowded,
      isDurable: this.#isDurable,
      hasFullStore: () => this.#slots.hasFullStore(),
      slots: () => this.#slots.served(),
    });
    peers.start();
    // Placement, which assigns slots to nodes, reports owners only by key. So find one key that hashes to each slot.
    const keys = new Map<number, string>();
    for (let key = 0; keys.size < limits.slots; key += 1) keys.set(this.slotOf(String(key)), String(key));
    // Each tick repeats this for the slots without an owner, so it avoids `explain`, which also ranks the nodes.
    const findOwner = (slot: number): string | undefined => {
      const key = keys.get(slot) ?? '';
      return placement.findOwner === undefined
        ? placement.explain('mqtt', key).owner
        : placement.findOwner('mqtt', key);
    };
    this.outbox = new SlotOutbox({ clock, peers, instanceId: source, counters, findOwner });
    this.retainedWrites = new RetainedWrites(clock, peers);
    this.announcer = new RetainedAnnouncer({ ...deps, peers });
    this.rejoin = new RejoinWait(clock, peers, links);
    const createWaits = (effect: Effect): EffectWaits =>
      new EffectWaits({
        effect,
        clock,
        peers,
        findOwner: (clientId) => findOwner(this.slotOf(clientId)),
        isDoneHere: (clientId) => this.#slots.isDone(effect, clientId),
      });
    this.wills = createWaits('wills');
    this.receipts = createWaits('receipts');
  }

  get isReady(): boolean {
    return this.routes.size === this.allSlots.length;
  }

  /** True if no client has been able to get its session for `outageMs`. */
  get isCutOff(): boolean {
    return this.#stalledAt !== undefined && this.#tickedAt - this.#stalledAt >= outageMs;
  }

  /** The nodes whose disks store nothing, if too few others are left to store a session. */
  get blockingNodes(): readonly string[] {
    return this.#slots.placedRole.listBlockingNodes?.() ?? [];
  }

  /** True if a packet that this node reads now may have waited in its socket for more than `offlineMsMax`. */
  get wasJustPaused(): boolean {
    const now = this.#deps.clock.now();
    return now - this.#tickedAt > offlineMsMax || now - this.#resumedAt < backlogMsMax;
  }

  start(): void {
    this.#checkAll();
    this.#ticker.start();
    this.#tick();
  }

  /** Updates the set of other broker nodes. */
  setBrokers(others: ReadonlyMap<string, string | undefined>): void {
    const added = [...others.keys()].filter((node) => !this.peers.others.has(node));
    const isSame = added.length === 0 && others.size === this.peers.others.size;
    this.rejoin.rememberBrokers();
    this.peers.others = others;
    if (isSame) return;
    this.#ticker.wake();
    this.missingNodes.onBrokers();
    this.#slots.onBrokers();
    for (const node of added) {
      for (const slot of this.#slots.placedRole.owned()) this.notices.send(node, { kind: 'moved', slot });
    }
    this.#checkAll();
  }

  slotOf(key: string): number {
    return this.#slots.placedRole.slotOf(key);
  }

  /** Sends a command to the slot of a client id or a topic. */
  request(key: string, command: SlotCommand): Promise<SlotResponse> {
    return this.outbox.request([this.slotOf(key)], command);
  }

  /** Returns an id that is unique in the cluster. A slot recognizes this broker's connections by its prefix. */
  nextId(): string {
    this.#idCounter += 1;
    return `${this.#instanceId}-${this.#idCounter.toString(36)}`;
  }

  /** Returns the slots that must get a QoS 1 or 2 message on this topic. */
  findSlots(topic: string, now: number): readonly number[] {
    if (now - this.#tickedAt > processPauseMs) this.#onPause(now);
    return this.routes.findSlots(topic);
  }

  get slots(): Pick<OwnedSlots, 'placedRole' | 'change'> {
    return this.#slots;
  }

  toBytes(message: MessageFields): Uint8Array {
    const { clock } = this.#deps;
    return messageToBytes(message, message.expiresAt === undefined ? 0 : clock.wallMs() - clock.now());
  }

  /**
   * Decodes a stored message. If the bytes are invalid, it returns `undefined` and reports that for `clientId`, the
   * intended recipient. `what` describes the message in that report, such as "a retained message".
   */
  toMessage(bytes: Uint8Array, what: string, clientId = ''): Message | undefined {
    const { clock, reports } = this.#deps;
    const message = bytesToMessage(bytes, majorityMs(clock) - clock.now());
    if (message === undefined) reports.add('unreadable', clientId, what);
    return message;
  }

  /** Hands the slots of this node over to other brokers. This node can still reach all slots afterwards. */
  leave(): Promise<void> {
    return this.#slots.placedRole.leave();
  }

  /** Stops the timers and queues. Call it after `leave`. */
  stop(): void {
    this.#ticker.stop();
    this.missingNodes.stop();
    this.rejoin.stop();
    this.announcer.stop();
    this.peers.stop();
    this.outbox.stop();
    this.notices.tick();
  }

  /** Creates the services that this node provides to the state machines of its slots. */
  #createHost(): SlotHost {
    const { limits, counters, users, reports } = this.#deps;
    return {
      quotaAccounting: users,
      limits,
      counters,
      subscribers: new StoredSubscribers(this.#deps.clock),
      retainedIndex: this.#retainedIndex,
      writtenBytes: 0,
      createJobId: (slot) => ({ source: `${this.#instanceId}.${slot}`, number: (this.#idCounter += 1) }),
      isStoreFull: (slot) => this.#slots.placedRole.findRoomFault?.(slot) !== undefined,
      isStrict: () => this.#slots.placedRole.isStrict,
      isDurable: this.#isDurable,
      isWillRevoked: (clientId, record) => this.revokedSessions.isWillRevoked({ clientId, record, session: undefined }),
      clockUncertaintyMs: (sinceMs) => uncertaintyMs(this.#deps.clock, sinceMs),
      dueNowMs: () => dueNowMs(this.#deps.clock),
      majorityMs: () => majorityMs(this.#deps.clock),
      isBroker: (node) => this.peers.isBroker(node),
      findPresentMs: (node) => this.missingNodes.findPresentMs(node),
      isLost: (node) => this.missingNodes.isLost(node),
      mayMissAllReplicas: (awayCount) => this.missingNodes.mayMissReplicas(awayCount),
      findGroups: (topic) => this.routes.findGroups(topic).map(({ text }) => text),
      hasMember: (shared, excludedClientId) => this.routes.findGroup(shared)?.hasOtherThan(excludedClientId) === true,
      hasConnectedMember: (shared, excludedClientId) =>
        this.routes.findGroup(shared)?.connected.some(({ clientId }) => clientId !== excludedClientId) === true,
      chooseMember: this.#handlers.chooseMember,
      onDropped: (why, clientId, topic) => reports.drop(why, clientId, topic),
      onRetainRefused: ({ publisher, topic }) =>
        reports.add(
          'retainRefused',
          publisher,
          'the store of retained messages is full; see retainedMax and retainedBytesMax',
          topic,
        ),
      onExpired: (clientId, expiryMs, count) =>
        reports.add(
          'sessionsExpired',
          clientId,
          `its client stayed away for ${expiryMs} ms; messages that it held: ${count}`,
        ),
      onUnreadable: (what, clientId) => reports.add('unreadable', clientId, what),
    };
  }

  #tick(): void {
    const now = this.#deps.clock.now();
    this.#stalledAt = this.#isStalled() ? (this.#stalledAt ?? now) : undefined;
    if (now - this.#tickedAt > offlineMsMax) this.#resumedAt = now;
    if (now - this.#tickedAt > processPauseMs) this.#onPause(now);
    this.#tickedAt = now;
    this.#slots.tick(this.#wasIdle ? idleTickMs / tickMs : 1);
    this.#wasIdle = false;
    this.held.update();
    this.outbox.tick();
    this.notices.tick();
  }

  readonly #listReplicaOnlyNodes = (): readonly string[] => this.#slots.placedRole.listReplicaOnlyNodes?.() ?? [];

  readonly #isDurable = (): boolean => this.#deps.hasDisk || this.#deps.durablePublisher?.isDurable === true;

  /**
   * Whether no client of this node can get a session. That is so if the broker is not ready yet, if strict replication
   * has too few data nodes, if too few disks store anything, or if the check of every slot is still unanswered. A few
   * unavailable slots do not count: their clients would fail on any other node too, and the other clients are still
   * served.
   */
  #isStalled(): boolean {
    const { isShortOfReplicas = false } = this.#slots.placedRole;
    if (!this.isReady || isShortOfReplicas || this.blockingNodes.length > 0) return true;
    return this.#needsRecheckBySlot.size === this.allSlots.length;
  }

  /** Returns the longer delay until the next tick if there is nothing to do, or else `undefined`. */
  #findIdleDelay(): number | undefined {
    const isIdle = this.outbox.isEmpty && this.held.isIdle && this.revokedSessions.isIdle;
    this.#wasIdle = isIdle && this.#slots.dueMs > this.#deps.clock.wallMs() + idleTickMs;
    return this.#wasIdle ? idleTickMs : undefined;
  }

  /**
   * Checks all slots after a pause of this process. The other nodes may have removed it meanwhile, and changed routes
   * without it.
   */
  #onPause(now: number): void {
    this.#tickedAt = now;
    this.#resumedAt = now;
    this.#checkAll();
  }

  /**
   * Serves a request of a broker, which may be this one. In the reply, `confirmed` lists the slots that have stored the
   * request's commands, and `answers` has the responses.
   */
  #serve(request: PeerRequest, node: string): Promise<PeerReply> {
    this.#ticker.wake();
    if (request.kind === 'commands') return this.#serveCommands(request, node);
    if (request.kind === 'sessions' || request.kind === 'messages') return Promise.resolve(this.#slots.list(request));
    if (request.kind === 'retained' || request.kind === 'allRetained' || request.kind === 'search') {
      return this.#serveRetained(request).then((response) => ({ confirmed: [], answers: [response] }));
    }
    const responses: SlotResponse[] = [];
    if (request.kind === 'offline') {
      const stored = endsInTime(this.#deps.clock, offlineMsMax, this.retainedWrites.whenPresenceStored());
      return Promise.all([this.#handlers.whenEventsArrived(), stored]).then(() => ({
        confirmed: [],
        answers: responses,
      }));
    }
    if (request.kind === 'notices') this.notices.receive(request, node);
    else if (request.kind === 'held') this.held.receive(request, node);
    else if (request.kind === 'changed') responses.push(done(this.#handlers.onChanged(request.changes)));
    else if (request.kind === 'reports') {
      responses.push({ kind: 'reports', reports: this.#deps.reports.find(request.clientId) });
    } else if ('clientIds' in request) {
      // Another broker polls whether the will (kind "wills") or the QoS 2 messages (kind "receipts") of these clients
      // are published. `busy` means not yet.
      const { kind, clientIds } = request;
      for (const id of clientIds) responses.push(done(this.#slots.isDone(kind, id) ? codes.success : codes.busy));
    } else {
      responses.push({ kind: 'clients', clients: request.clients.map((client) => this.#handlers.describe(client)) });
    }
    return Promise.resolve({ confirmed: [], answers: responses });
  }

  #serveRetained(
    request: Extract<PeerRequest, { kind: 'retained' | 'allRetained' | 'search' }>,
  ): Promise<SlotResponse> {
    if (
      request.kind === 'retained' ||
      (request.kind === 'allRetained' && (request.filters.length === 0 || !this.retainedWrites.isQuiet))
    ) {
      return this.retainedWrites.serve(request);
    }
    return this.#slots.search(() => this.#retainedIndex.search(request.filters));
  }

  /** Marks the `opened` responses whose clients have no will to wait for, which saves their node a request. */
  #serveCommands(request: CommandsRequest, node: string): Promise<PeerReply> {
    const reply = this.#slots.serve(request, node);
    const { commands } = request;
    if (commands.every(({ command }) => command.kind !== 'open')) return reply;
    const mark = (response: SlotResponse, at: number): SlotResponse => {
      const command = commands[at]?.command;
      if (response.kind !== 'opened' || command?.kind !== 'open') return response;
      return { ...response, isSettled: this.#slots.isDone('wills', command.clientId) };
    };
    return reply.then(({ confirmed, answers }) => ({ confirmed, answers: answers.map(mark) }));
  }

  #onNotice(notice: Notice): void {
    if (notice.kind === 'route') this.routes.set(notice.route);
    else if (notice.kind === 'moved') this.#check(notice.slot);
    else this.#handlers.onNotice(notice);
  }

  #checkAll(): void {
    for (const slot of this.allSlots) this.#check(slot);
  }

  /** Fetches the route of a slot, and lets the slot compare its records with this node's connections. */
  #check(slot: number): void {
    // A route of the previous owner must not wait in a batch until it could replace that of the new one.
    this.batches.release();
    this.routes.markUncertain(slot);
    this.outbox.onMoved(slot);
    // If a check is already in flight, only mark it, so that another one follows when its response arrives.
    const isRunning = this.#needsRecheckBySlot.has(slot);
    this.#needsRecheckBySlot.set(slot, isRunning);
    if (isRunning) return;
    const { clock } = this.#deps;
    if (clock.now() - (this.#checkedAtBySlot.get(slot) ?? 0) >= resendMsMax) this.#handlers.onCheck(slot);
    this.outbox.post([slot], { kind: 'check', connections: this.#handlers.connectionsOf(slot) }, (response) => {
      const isOutdated = this.#needsRecheckBySlot.get(slot) === true;
      this.#needsRecheckBySlot.delete(slot);
      this.#checkedAtBySlot.set(slot, clock.now());
      if (response.kind !== 'checked') return;
      this.routes.set(response.route);
      for (const connection of response.unknown) this.#handlers.onUnknown(connection);
      // A route stays current only if its owner sends this node the updates, which it does once it knows this node as a
      // broker (`isInformed`).
      if (isOutdated) this.#check(slot);
      else if (response.isInformed) this.routes.markCertain(slot);
      if (this.isReady) this.#ready.resolve();
    });
  }
}

const tickMs = 100;
const idleTickMs = 500;
/** Time after the response to a check within which the packets that the slot has resent are expected to arrive. */
const resendMsMax = 1000;
/** A gap between ticks above this counts as a pause. A shorter one never gets a node removed from the cluster. */
const processPauseMs = 2000;
/** Time that a node needs to read the packets that arrived during a pause. */
const backlogMsMax = 2000;
