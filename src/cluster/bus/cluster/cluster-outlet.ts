import { ignoringSink } from '../../link/machine/ignoring-sink.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { appendItem, noItems } from '../../../base/collections/append-item.ts';
import { ClusterError } from '../../../base/errors.ts';
import { WarningLog } from '../../../base/warning-log.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import type { TopicPattern } from '../../../base/topic.ts';
import type { CurrentGroupStrategy, RequestedPatterns } from '../api.ts';
import type { LaneCodec } from '../../../io/codec/api.ts';
import { streamErrorCodes, type IncomingStream, type Links, type StreamSink } from '../../link/api.ts';
import type { Membership } from '../../membership/api.ts';
import type { Metrics } from '../../../io/metrics/api.ts';
import type { SharedTable, Tables } from '../../table/api.ts';
import type { BusCore } from '../bus-core.ts';
import { BusMetrics } from '../bus-metrics.ts';
import { findByNode } from '../candidate.ts';
import type { ResolvedClusterBusOptions } from '../options.ts';
import { Deliverer } from './deliverer.ts';
import { EventEncoder, releaseEncoded } from '../lanes/event-encoder.ts';
import type { GroupInterest } from '../machine/interest-row.ts';
import { type InterestKind, InterestWriter, type InterestOwner } from './interest-writer.ts';
import { LaneAcceptor } from './lane-acceptor.ts';
import { type OutEvent, withGroups } from '../lanes/out-event.ts';
import type { OutLane } from '../lanes/out-lane.ts';
import { RunBuilder } from '../lanes/run-builder.ts';
import { type ResponseSink, type ResponseSource, noResponses, type BusRequest } from '../responses.ts';
import type {
  EventCopy,
  NodeWinner,
  Outgoing,
  Outlet,
  RemoteResponder,
  Route,
  SendResult,
  Winners,
} from '../outlet.ts';
import type { ExplainedNode } from '../explain.ts';
import type { BusLinkInfo } from '../link-info.ts';
import type { Peer, PeerInterest } from './peer.ts';
import { toUnsendable } from '../unconfirmed.ts';
import { PeerDirectory } from './peer-directory.ts';
import { serveRequestStream, sendRemoteRequest } from './remote-requests.ts';
import type { Responder } from '../responder.ts';
import { whenLinked } from './link-wait.ts';
import { assertGroupStrategy, type PeerRoute, withoutBypassed } from './routes.ts';
import { hasOwnLane } from '../subscribe-options.ts';
import type { Subscriber } from '../subscriber.ts';
import type { SubscriptionFilter } from '../subscription-filter.ts';

export interface ClusterOutletDeps {
  readonly clock: Clock;
  readonly self: NodeId;
  readonly links: Links;
  readonly tables: Tables;
  readonly membership: Membership;
  readonly codec: LaneCodec;
  /** Whether requesters get `error.stack` of handlers. */
  readonly exposeStacks: boolean;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

/**
 * Connects a `BusCore`, the bus of one node, to the other nodes.
 *
 * Outbound, `InterestWriter` announces this node's subscriptions as rows of the replicated `interest` table, and
 * `PeerDirectory` turns the rows of peers into *routes*, which list the peers that subscribed to a topic. An event is
 * encoded once, and a *copy* is offered to each lane of its route. A *lane* is an RSocket channel that carries numbered
 * events to a peer. Each peer has one shared lane, and one more for each of its *lossless* subscriptions
 * (`overflow: 'block'`). Inbound, lanes go to `LaneAcceptor`, and requests go through the access hook to `BusRequests`.
 *
 * The outlet accepts streams from other nodes only between `start` and `stop`. Subscriptions can be added before
 * `start`.
 *
 * Sending never waits. A copy is refused, and counts as dropped, if its lane is full, the peer has never had a link, or
 * the value cannot be encoded. An accepted copy that is later found to be lost is reported through `onUndelivered`.
 */
export class ClusterOutlet implements Outlet {
  readonly #deps: ClusterOutletDeps;
  readonly #core: BusCore;
  readonly #table: SharedTable;
  readonly #interest: InterestWriter;
  readonly #peers: PeerDirectory;
  readonly #acceptor: LaneAcceptor;
  readonly #encoder: EventEncoder;
  readonly #runs = new RunBuilder();
  readonly #metrics: BusMetrics;
  readonly #errorLog: WarningLog;
  /** One-time callbacks of `whenCapacity`. */
  readonly #capacityWaiters = new Set<() => void>();
  #unlisten: Unlisten[] = [];
  #isRunning = false;
  /** True after `stop`. Unlike `!#isRunning`, it is false before `start`. */
  #isStopped = false;

  constructor(core: BusCore, deps: ClusterOutletDeps, options: ResolvedClusterBusOptions) {
    const { clock, codec, membership, logger } = deps;
    this.#core = core;
    this.#deps = deps;
    this.#table = deps.tables.open('interest');
    this.#interest = new InterestWriter(this.#table, clock, options.exactRowsMax);
    this.#encoder = new EventEncoder(codec);
    this.#errorLog = new WarningLog(clock, logger);
    this.#metrics = new BusMetrics(deps.metrics);
    const onMalformed = (peer: Peer | undefined): void => this.#onMalformed(peer);
    const deliverer = new Deliverer(core, clock, this.#metrics);
    this.#acceptor = new LaneAcceptor({ clock, logger, core, meter: this.#metrics, deliverer, onMalformed });
    this.#peers = new PeerDirectory({
      membership,
      codec,
      options,
      lanes: {
        clock,
        runs: this.#runs,
        onUnknown: (lane, range) => this.#onDeliveryUnknown(lane, range),
        onUnsent: (lane, count) => this.#onUnsent(lane, count),
        onRefused: (lane) => this.#onNoGroupMember(lane),
        onMalformed: (lane) => onMalformed(this.#peers.find(lane.node)),
        onCapacity: () => this.#notifyCapacity(),
      },
      onEnded: (peer) => this.#acceptor.onPeerEnded(peer),
      onMalformedRow: (peer, key) => this.#onMalformedRow(peer, key),
      onGroups: (peer, groups) => this.#checkStrategies(peer, groups),
      onCapacity: () => this.#notifyCapacity(),
    });
  }

  start(): void {
    this.#peers.routes.followers = this.#core.followers;
    this.#peers.routes.onChange = () => void (this.#core.audience.revision += 1);
    const { links, membership } = this.#deps;
    this.#isRunning = true;
    this.#unlisten = [
      links.listen((event) => this.#peers.linkChanged(event)),
      links.serve('bus', (incoming) => this.#accept(incoming)),
      this.#table.listen((change) => this.#peers.interestChanged(change)),
      membership.listen((event) => this.#peers.memberChanged(event)),
    ];
    for (const node of this.#table.nodes()) {
      for (const [key, value] of this.#table.rowsOf(node)) {
        this.#peers.interestChanged({ kind: 'set', node, key, value });
      }
    }
    for (const link of links.links()) this.#peers.linkUp(link);
  }

  stop(): void {
    this.#isStopped = true;
    if (!this.#isRunning) return;
    this.#isRunning = false;
    for (const unlisten of this.#unlisten) unlisten();
    this.#unlisten = [];
    this.#peers.close();
    this.#notifyCapacity();
  }

  /** Withdraws this node's group memberships, so that peers no longer choose it for the events of any group. */
  leaveGroups(): void {
    this.#interest.leaveGroups();
  }

  /** Permanently withdraws one subscription or responder, so that peers stop sending to it. */
  withdrawPart(part: InterestOwner, kind: InterestKind): void {
    this.#interest.withdrawPart(part, kind);
  }

  /** Withdraws all interest of this node, so that peers send no more events. */
  withdraw(): void {
    this.#interest.withdraw();
  }

  /** True when every event accepted for a linked peer is acknowledged. */
  get isSettled(): boolean {
    return this.peers().every((peer) => peer.link === undefined || peer.outLanes().every((lane) => lane.isSettled));
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Ends each outgoing lane with its last sequence number, so that the peers can verify that nothing is missing. */
  sendFinalSequences(): void {
    for (const peer of this.#peers.peers()) for (const lane of peer.outLanes()) lane.sendFinal();
  }

  peers(): readonly Peer[] {
    return [...this.#peers.peers()];
  }

  find(topic: string): PeerRoute {
    return this.#peers.routes.find(topic);
  }

  findOverlap(patterns: readonly TopicPattern[]): PeerRoute {
    return this.#peers.routes.findOverlap(patterns);
  }

  hasReceivers(route: Route, bypassed: readonly string[]): boolean {
    const { peers, lanes } = withoutBypassed(this.#asRoute(route), bypassed);
    return peers.length + lanes.length > 0;
  }

  hasUngrouped(route: Route, node: string): boolean {
    const { peers, lanes } = this.#asRoute(route);
    return peers.some(({ id }) => id.name === node) || lanes.some(({ peer }) => peer.id.name === node);
  }

  send(message: Outgoing): SendResult {
    const { route, bypassed } = message;
    // Without a route, the event goes only to `message.winners`, the nodes that were chosen for groups.
    const receivers = route === undefined ? emptyRoute : withoutBypassed(this.#asRoute(route), bypassed);
    if (receivers.peers.length + receivers.lanes.length === 0 && message.winners === undefined) return nothingSent;
    const tally = new SendTally();
    let event: OutEvent | undefined;
    try {
      // If a peer has another codec, the event is also encoded in the basic form.
      event = this.#encoder.encode(message, this.#peers.hasBasicPeers);
    } catch (error) {
      this.#onUnsendable(message.topic, error);
      tally.unsendable = toUnsendable(error);
    }
    this.#sendToLanes(receivers, event, message, tally);
    if (event !== undefined) releaseEncoded(event);
    return tally;
  }

  /**
   * Fast path of `send`, for a route that has only shared lanes and no groups. Returns the number of peers that
   * accepted the event.
   */
  sendPlain(route: Route, topic: string, value: unknown, extras?: PlainExtras): number {
    const peerRoute = this.#asRoute(route);
    let event: OutEvent;
    try {
      const { hasBasicPeers } = this.#peers;
      event =
        extras === undefined
          ? this.#encoder.encodePlain(topic, peerRoute, value, hasBasicPeers)
          : this.#encoder.encode(toOutgoing(topic, value, extras), hasBasicPeers);
    } catch (error) {
      this.#onUnsendable(topic, error);
      return 0;
    }
    let nodes = 0;
    if (this.#runs.append(peerRoute.peers, event)) nodes = peerRoute.peers.length;
    else for (const peer of peerRoute.peers) if (this.#offer(peer, peer.shared, event)) nodes += 1;
    releaseEncoded(event);
    this.#metrics.sent.add(nodes);
    if (nodes < peerRoute.peers.length) this.#metrics.refused.add(peerRoute.peers.length - nodes);
    return nodes;
  }

  /**
   * Offers an event to each of its lanes. `event` is `undefined` if it could not be encoded, and every copy then counts
   * as refused.
   */
  #sendToLanes(
    { peers, lanes }: Pick<PeerRoute, 'peers' | 'lanes'>,
    event: OutEvent | undefined,
    message: Outgoing,
    tally: SendTally,
  ): void {
    const { byNode, byLane } = message.winners ?? noWinners;
    for (const peer of peers) this.#offerShared(peer, event, findByNode(byNode, peer.id.name), tally);
    for (const winner of byNode) {
      const peer = this.#peers.find(winner.node);
      if (peer !== undefined && !peers.includes(peer)) this.#offerShared(peer, event, winner, tally);
    }
    for (const { peer, key } of lanes) {
      tally.count(copyOf(peer, undefined), this.#offer(peer, peer.ownLanes.get(key), event));
    }
    for (const { node, lane, group, isCounted } of byLane) {
      const peer = this.#peers.find(node);
      if (peer === undefined) continue;
      const chosenGroups = [group];
      const ownLane = peer.ownLanes.get(lane);
      const isAccepted = this.#offer(peer, ownLane, event, chosenGroups);
      if (isAccepted && isCounted) ownLane?.countPending(group);
      tally.count(copyOf(peer, chosenGroups), isAccepted);
    }
    this.#metrics.sent.add(tally.accepted.length);
    this.#metrics.refused.add(tally.dropped);
  }

  findResponders(topic: string): readonly RemoteResponder[] {
    return this.#peers.routes.findResponders(topic);
  }

  sendRequest(responder: RemoteResponder, request: BusRequest, sink: ResponseSink): ResponseSource {
    const peer = this.#peers.find(responder.node);
    const link = peer?.link;
    if (peer === undefined || link === undefined) {
      sink.onEnd(new ClusterError('not-executed', `there is no link to ${responder.node} any more`));
      return noResponses;
    }
    const counted = responder.groups.filter(
      ({ name, strategy }) => strategy === 'least-pending' && request.groups.includes(name),
    );
    if (counted.length === 0) return sendRemoteRequest(link, this.#deps, request, sink);
    return peer.pendingRequests.track(counted, sink, (tracked) =>
      sendRemoteRequest(link, this.#deps, request, tracked),
    );
  }

  subscribed(subscriber: Subscriber): void {
    if (hasOwnLane(subscriber.options)) this.#acceptor.addLossless(subscriber);
    this.#interest.put(subscriber, 'events');
  }

  narrow(subscriber: Subscriber): RequestedPatterns {
    return this.#interest.narrow(subscriber);
  }

  updated(subscriber: Subscriber, before: SubscriptionFilter): void {
    this.#interest.put(subscriber, 'events', before);
  }

  unsubscribed(subscriber: Subscriber): void {
    this.#acceptor.removeLossless(subscriber);
    if (hasOwnLane(subscriber.options)) {
      for (const peer of this.#peers.peers()) peer.closeWindow(String(subscriber.order));
    }
    this.#interest.remove(subscriber, 'events');
  }

  announceResponder(responder: Responder, before?: SubscriptionFilter): void {
    this.#interest.put(responder, 'requests', before);
  }

  respondingEnded(responder: InterestOwner): void {
    this.#interest.remove(responder, 'requests');
  }

  /** Calls `done` once every peer has this node's current interest rows. Returns a function that cancels the wait. */
  whenKnown(done: () => void): () => void {
    const revision = this.#interest.flush();
    let cancelTableWait: Unlisten | undefined;
    const cancelLinkWait = whenLinked(this.#deps, () => {
      cancelTableWait = this.#table.whenHeld(revision, done);
    });
    return () => {
      cancelLinkWait();
      cancelTableWait?.();
    };
  }

  checkGroup(name: string, strategy: CurrentGroupStrategy): void {
    assertGroupStrategy(this.#peers.peers(), name, strategy);
  }

  explain(topic: string): readonly ExplainedNode[] {
    // The counters of the lanes must include the latest events.
    this.#runs.close();
    return explainInterests(this.#peers.routes.find(topic).wants);
  }

  links(): readonly BusLinkInfo[] {
    // The counters of the lanes must include the latest events.
    this.#runs.close();
    return this.peers().map(peerToLinkInfo);
  }

  hasCapacity(route: Route): boolean {
    const { peers, lanes } = this.#asRoute(route);
    return (
      peers.every((peer) => peer.shared.hasCapacity) &&
      lanes.every(({ peer, key }) => peer.ownLanes.get(key)?.hasCapacity !== false)
    );
  }

  whenCapacity(run: () => void): void {
    if (this.#isStopped) run();
    else this.#capacityWaiters.add(run);
  }

  /** Narrows a route to its concrete type. Only this class creates routes, so the fallback is never used. */
  #asRoute(route: Route): PeerRoute {
    return isPeerRoute(route) ? route : this.#peers.routes.find('/');
  }

  #offerShared(peer: Peer, event: OutEvent | undefined, winner: NodeWinner | undefined, tally: SendTally): void {
    const chosenGroups = winner?.groups;
    const isAccepted = this.#offer(peer, peer.shared, event, chosenGroups);
    if (isAccepted && winner?.countedGroups !== undefined) {
      for (const group of winner.countedGroups) peer.shared.countPending(group);
    }
    tally.count(copyOf(peer, chosenGroups), isAccepted);
  }

  /**
   * Queues one copy on a lane, and returns false if it is refused. The last argument lists the groups for which this
   * peer was chosen.
   */
  #offer(
    peer: Peer,
    lane: OutLane | undefined,
    event: OutEvent | undefined,
    chosenGroups?: readonly string[],
  ): boolean {
    // A peer that has never had a link has no connection to resume, so nothing is queued for it.
    if (!peer.wasLinked || lane === undefined || event === undefined) return false;
    const encoded = encodingFor(peer, event);
    return lane.accept(chosenGroups === undefined ? encoded : withGroups(encoded, chosenGroups));
  }

  #accept(incoming: IncomingStream): StreamSink {
    const { stream } = incoming;
    // The role `stock` is a plain RSocket client, which may not use the bus protocol.
    if (stream.link.peer.role === 'stock' || !this.#isRunning) {
      stream.fail(streamErrorCodes.rejected, emptyBytes);
      return ignoringSink;
    }
    // A request-stream carries one bus request. Anything else is a lane.
    if (incoming.interaction === 'stream') {
      const origin = { node: this.#deps.self.name, exposeStacks: this.#deps.exposeStacks };
      return serveRequestStream({ ...this.#deps, origin, serve: this.#serveRequest }, incoming);
    }
    const peer = stream.link.peer.role === 'peer' ? this.#peers.getOrCreate(stream.link.peer) : undefined;
    return this.#acceptor.accept(peer, incoming);
  }

  readonly #serveRequest = (request: BusRequest, source: string, sink: ResponseSink): ResponseSource => {
    const { topic } = request;
    if (this.#core.isAllowed({ action: 'request', topic, node: source })) {
      return this.#core.requests.serveRemote(request, source, sink);
    }
    this.#metrics.forbidden.add();
    sink.onEnd(new ClusterError('unauthorized', `${source} may not request ${topic}`));
    return noResponses;
  };

  /**
   * Reports a value that cannot be encoded, without making `publish` throw. Values are encoded only if another node has
   * subscribed, so the same call would otherwise succeed or throw depending on who is listening.
   */
  #onUnsendable(topic: string, thrown: unknown): void {
    this.#metrics.unsendable.add();
    const error = ClusterError.from(thrown, 'invalid-value');
    this.#core.reportFault({ kind: 'unsendable', subscription: undefined, topic, error });
  }

  /**
   * Warns about conflicting strategies. Nodes that create a group concurrently cannot refuse each other's strategy, so
   * the conflict shows only when their rows arrive.
   */
  #checkStrategies(peer: Peer, groups: readonly GroupInterest[]): void {
    for (const { name, strategy } of groups) {
      const localStrategy = this.#core.findGroupStrategy(name);
      if (localStrategy === undefined || localStrategy === strategy) continue;
      const fields = { group: name, node: peer.id.name, strategy, here: localStrategy };
      this.#errorLog.warn('nodes use different strategies for one group: use the same on all nodes', name, fields);
    }
  }

  #onDeliveryUnknown(lane: OutLane, range: { readonly from: number; readonly to: number }): void {
    const { node, epoch } = lane;
    const { from, to } = range;
    const count = to - from + 1;
    this.#metrics.deliveryUnknown.add(count);
    this.#deps.logger.info('events were sent and not acknowledged: some may be lost', { node, epoch, from, to });
    this.#core.reportUndelivered({ kind: 'unknown', node, epoch, count, from, to });
  }

  #onUnsent(lane: OutLane, count: number): void {
    this.#metrics.unsent.add(count);
    const { node, epoch } = lane;
    this.#deps.logger.info('events were never sent, because their node is gone', { node, epoch, count });
    this.#core.reportUndelivered({ kind: 'unsent', node, epoch, count });
  }

  #onNoGroupMember(lane: OutLane): void {
    this.#metrics.groupless.add();
    const { node, epoch } = lane;
    this.#deps.logger.debug('an event arrived at a node without a member of its group', { node, epoch });
    this.#core.reportUndelivered({ kind: 'refused', node, epoch, count: 1 });
  }

  #onMalformed(peer: Peer | undefined): void {
    this.#metrics.malformed.add();
    const node = peer?.id.name ?? 'unknown';
    const message = 'a node sent events that this one cannot read: check that both run compatible versions';
    this.#errorLog.warn(message, node, { node });
    peer?.link?.close('protocol');
  }

  /** Keeps the link open, because a new link would deliver the same row. */
  #onMalformedRow({ id: { name: node } }: Peer, row: string): void {
    this.#metrics.malformed.add();
    const message =
      'a subscription of a node cannot be read, and gets no events from this one: check that both run compatible versions';
    this.#errorLog.warn(message, node, { node, row });
  }

  #notifyCapacity(): void {
    if (this.#capacityWaiters.size === 0) return;
    const waiters = [...this.#capacityWaiters];
    this.#capacityWaiters.clear();
    for (const run of waiters) run();
  }
}

/** The optional parts of an event on a plain route. */
export type PlainExtras = Pick<Outgoing, 'headers' | 'confirm'>;

function toOutgoing(topic: string, value: unknown, { headers, confirm }: PlainExtras): Outgoing {
  return {
    route: undefined,
    topic,
    broadcast: false,
    value,
    headers,
    key: undefined,
    ttlMs: undefined,
    winners: undefined,
    confirm,
  };
}

const emptyRoute: Pick<PeerRoute, 'peers' | 'lanes'> = { peers: [], lanes: [] };

const nothingSent: SendResult = { nodes: 0, dropped: 0, accepted: [], refused: [] };

function isPeerRoute(route: Route): route is PeerRoute {
  return 'peers' in route;
}

/** Lists the peers that subscribed to a topic, each with its matching interest rows. */
function explainInterests(all: Iterable<PeerInterest>): readonly ExplainedNode[] {
  const reasonsByPeer = new Map<Peer, string[]>();
  for (const row of all) {
    const because = reasonsByPeer.get(row.peer) ?? [];
    reasonsByPeer.set(row.peer, because);
    because.push(describeInterest(row));
  }
  return Array.from(reasonsByPeer, ([peer, because]) => ({
    node: peer.id.name,
    epoch: peer.id.epoch,
    because,
    linked: peer.link !== undefined,
    suspect: peer.isSuspect,
    inFlight: sum(peer.outLanes(), (lane) => lane.inFlight),
  }));
}

/** The counters of all lanes to and from a peer. */
function peerToLinkInfo(peer: Peer): BusLinkInfo {
  return {
    node: peer.id.name,
    epoch: peer.id.epoch,
    linked: peer.link !== undefined,
    suspect: peer.isSuspect,
    sent: sum(peer.outLanes(), (lane) => lane.accepted),
    dropped: sum(peer.outLanes(), (lane) => lane.dropped),
    resent: sum(peer.outLanes(), (lane) => lane.resent),
    inFlight: sum(peer.outLanes(), (lane) => lane.inFlight),
    heldBytes: sum(peer.outLanes(), (lane) => lane.heldBytes),
    received: sum([...peer.inLanes.values()], (lane) => lane.received),
    duplicates: sum([...peer.windows.values()], (window) => window.duplicates),
    ownLanes: peer.ownLanes.size,
  };
}

function describeInterest(row: PeerInterest): string {
  if (row.kind === 'pattern') return row.text;
  if (row.kind === 'lane') {
    const { group, patterns } = row.interest;
    return `lossless lane ${row.key}${group === undefined ? '' : ` of group ${group}`}: ${patterns.join(' ')}`;
  }
  // A negative `index` marks the row that lists exact topics by their hashes.
  return row.index < 0 ? 'exact topics, as hashes' : `${row.text} narrowed to a set of values`;
}

function sum<T>(items: readonly T[], read: (item: T) => number): number {
  return items.reduce((total, item) => total + read(item), 0);
}

/** Returns the encoding of the event that the peer's release can read. */
function encodingFor(peer: Peer, event: OutEvent): OutEvent {
  return peer.isBasic ? (event.basic ?? event) : event;
}

/** Counts the accepted and refused copies of one event; a node may get several. */
class SendTally implements SendResult {
  accepted: EventCopy[] = noItems;
  refused: EventCopy[] = noItems;
  unsendable: SendResult['unsendable'];

  get nodes(): number {
    const { accepted } = this;
    return accepted.length < 2 ? accepted.length : new Set(accepted.map(({ node }) => node)).size;
  }

  get dropped(): number {
    return this.refused.length;
  }

  count(copy: EventCopy, isAccepted: boolean): void {
    if (isAccepted) this.accepted = appendItem(this.accepted, copy);
    else this.refused = appendItem(this.refused, copy);
  }
}

const noWinners: Winners = { byNode: [], byLane: [] };

function copyOf(peer: Peer, chosenGroups: readonly string[] | undefined): EventCopy {
  return { node: peer.id.name, won: chosenGroups ?? noNames };
}

const noNames: readonly string[] = [];
