/**
 * The boundary between the bus of one node and the cluster. `ClusterOutlet` implements it.
 *
 * A *route* lists the other nodes that subscribed to a topic. Events travel to them on *lanes*, channels with a bounded
 * queue, and a *copy* is one event on one lane. Each peer has one shared lane, and one more for each of its *lossless*
 * subscriptions, those with `overflow: 'block'`. Only one member of a *group* of subscriptions gets each event; the
 * publisher chooses its node, the *winner*.
 */
import type { TopicPattern } from '../../base/topic.ts';
import type { ConfirmLevel, ConfirmReport, CurrentGroupStrategy, Receipt } from './api.ts';
import type { ResponseSink, ResponseSource, BusRequest } from './responses.ts';
import type { ExplainedNode } from './explain.ts';
import type { BusLinkInfo } from './link-info.ts';
import type { Progress } from './machine/group.ts';
import type { Responder } from './responder.ts';
import type { Subscriber } from './subscriber.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';

/**
 * The interface through which the bus sends events and requests to other nodes. A bus without a cluster has no outlet.
 */
export interface Outlet {
  /** Finds the nodes that subscribed to a topic, given in normal form. Fast for frequent topics. */
  find(topic: string): Route;
  /** Finds the nodes for a broadcast: those whose subscriptions share at least one topic with the patterns. */
  findOverlap(patterns: readonly TopicPattern[]): Route;
  /**
   * Checks whether `send` would send a copy for a subscription outside groups, ignoring the subscriptions whose ids are
   * in `bypassed`.
   */
  hasReceivers(route: Route, bypassed: readonly string[]): boolean;
  /** Checks whether a node of the route has a subscription outside groups. */
  hasUngrouped(route: Route, node: string): boolean;
  /** Queues one copy for each node of the route, with the groups that the node was chosen for. */
  send(message: Outgoing): SendResult;
  /**
   * Fast path of `send`, for an event without options and groups whose route uses only shared lanes (`Route.isPlain`).
   * Returns the number of nodes for which the event was accepted. Throws `invalid-value`.
   */
  sendPlain(route: Route, topic: string, value: unknown): number;
  /** Returns the linked nodes that respond to requests on a topic. */
  findResponders(topic: string): readonly RemoteResponder[];
  /** Sends a request to one node. `sink` gets the responses, and exactly one call of `onEnd`. */
  sendRequest(node: RemoteResponder, request: BusRequest, sink: ResponseSink): ResponseSource;
  subscribed(subscriber: Subscriber): void;
  /** Announces the new filter of a subscription. `before` is the previous filter. */
  updated(subscriber: Subscriber, before: SubscriptionFilter): void;
  unsubscribed(subscriber: Subscriber): void;
  /** Announces a responder. `before` is its previous filter, or `undefined` if it is new. */
  announceResponder(responder: Responder, before?: SubscriptionFilter): void;
  respondingEnded(responder: Responder): void;
  /**
   * Calls `done` once, when every peer knows the current subscriptions of this node. The returned function stops
   * waiting.
   */
  whenKnown(done: () => void): () => void;
  /** Nodes that subscribed to a topic, for `explain`. */
  explain(topic: string): readonly ExplainedNode[];
  /** Counters of the lanes to and from each peer. */
  links(): readonly BusLinkInfo[];
  /** Throws `group-conflict` when a peer uses another strategy for the group. */
  checkGroup(name: string, strategy: CurrentGroupStrategy): void;
  /** Calls `run` once when a full lane has capacity again, or immediately when this node stops. */
  whenCapacity(run: () => void): void;
  /** Ends every lane and reports the unacknowledged events. Idempotent. */
  stop(): void;
  /** True when every lane of the route has capacity. Groups are checked separately. */
  hasCapacity(route: Route): boolean;
}

/** The other nodes that subscribed to a topic. */
export interface Route {
  readonly empty: boolean;
  /** True if no subscription outside groups is lossless, so that they all use the shared lane of their node. */
  readonly isPlain: boolean;
  /** The result of `publish` when all nodes of a plain route accept the event and there is no local subscriber. */
  readonly receipt: Receipt;
  readonly groups: readonly RouteGroup[];
}

/** The nodes that have members of one group. */
export interface RouteGroup {
  readonly name: string;
  readonly strategy: CurrentGroupStrategy;
  readonly nodes: readonly RouteMember[];
}

/** One node's members of a group. */
export interface RouteMember {
  readonly node: string;
  /** Identifies one start of the node. It is higher after each restart. */
  readonly epoch: number;
  /** Creation order of the node's oldest member: smaller is older. */
  readonly order: number;
  readonly members: number;
  /** The version of the typed event that the members have subscribed to. */
  readonly version: string | undefined;
  /** Number of events or requests that the members have not finished. Counted only for `least-pending`. */
  readonly inFlight: number;
  readonly progress: Progress | undefined;
  /** False while the node's link is down or the node is suspected. */
  readonly usable: boolean;
  /**
   * False while many events are queued for the node. Another member is then preferable, and `publishFrom` should pause.
   */
  readonly hasCapacity: boolean;
  /** The lanes of the node's lossless members. If empty, the node chooses the member itself. */
  readonly lanes: readonly RouteLane[];
}

/** A lossless member of a group on another node. */
export interface RouteLane {
  readonly key: string;
  /** Creation order of the member: smaller is older. */
  readonly order: number;
  readonly inFlight: number;
  readonly progress: Progress | undefined;
  readonly hasCapacity: boolean;
}

/** The members on other nodes that were chosen for the groups of an event. */
export interface Winners {
  readonly byNode: readonly NodeWinner[];
  readonly byLane: readonly LaneWinner[];
}

/** A chosen node, which chooses among its members itself. */
export interface NodeWinner {
  readonly node: string;
  readonly groups: readonly string[];
  /** Those of the groups that have the strategy `least-pending`, whose events the lane must count. */
  readonly countedGroups: readonly string[] | undefined;
}

/** A chosen lossless member. */
export interface LaneWinner {
  /** True if the group has the strategy `least-pending`. */
  readonly isCounted: boolean;
  readonly node: string;
  readonly lane: string;
  readonly group: string;
}

/** One event on its way to other nodes. */
export interface Outgoing {
  /** The nodes that get the event. If `undefined`, only `winners` get it. */
  readonly route: Route | undefined;
  readonly topic: string;
  /** True when the topic is a pattern, which receivers compare with the patterns of their subscriptions. */
  readonly broadcast: boolean;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly key: string | undefined;
  readonly ttlMs: number | undefined;
  readonly winners: Winners | undefined;
  readonly confirm: ConfirmListener | undefined;
  /**
   * Lets the publisher batch events. If set, the lane does not schedule its own flush, but calls this function with a
   * callback that does. Any later event without this option flushes the lane too.
   */
  readonly later?: ((send: () => void) => void) | undefined;
  /**
   * Ids of the subscriptions to skip, because the publisher delivers the event to them by other means. For example, a
   * device report reaches a stream through calls that are retried. A node that has no other subscription gets no copy.
   */
  readonly bypassed?: readonly string[] | undefined;
}

/**
 * Receives the outcomes of a confirmed event. `settle` is called once for each accepted copy; a node may get several
 * copies.
 */
export interface ConfirmListener {
  readonly level: ConfirmLevel;
  /** True if the publisher limits the number of its unconfirmed events. */
  readonly isPaced?: boolean;
  settle(copy: EventCopy, outcome: ConfirmOutcome): void;
  /** Called when the event is sent to `node` again after a lost link. */
  resent(node: string): void;
  /** Calls `run` once when the publisher stops waiting, or synchronously if it already has. */
  whenOver(run: () => void): void;
}

/**
 * The outcome for one copy. `unsent`: the node certainly never got it. `handler-dropped`: the node got it, but one of
 * its subscriptions dropped it. `invalid`: the node's handlers can never accept it. `unwanted`: the node has no
 * subscription for it any more, or only a tap.
 */
export type ConfirmOutcome =
  | 'confirmed'
  | 'unwanted'
  | 'unsent'
  | 'handler-dropped'
  | 'invalid'
  | Exclude<ConfirmReport['missing'][number]['why'], 'deadline'>;

/** One copy of an event on one lane. */
export interface EventCopy {
  readonly node: string;
  /** The groups that the node was chosen for. */
  readonly won: readonly string[];
}

/** The result of sending an event. */
export interface SendResult {
  readonly nodes: number;
  readonly dropped: number;
  /** Accepted copies; empty when nobody waits for a confirmation. */
  readonly accepted: readonly EventCopy[];
  /** Copies refused by a full queue; also empty without a confirmation. */
  readonly refused: readonly EventCopy[];
  /** Set if all copies were refused because the value cannot be encoded. */
  readonly unsendable?: ConfirmReport['unsendable'];
}

/** Another node that responds to requests on a topic. */
export interface RemoteResponder {
  readonly node: string;
  /** Groups that have responders on that node. Only one member of each group in the whole cluster responds. */
  readonly groups: readonly RouteGroup[];
  /** Number of responders outside groups. */
  readonly plain: number;
  /**
   * True if each responder outside groups serves only some topics of its pattern. The requester must then first check
   * with the node whether it serves this topic.
   */
  readonly isUnsure: boolean;
  /** True while the membership suspects the node. */
  readonly isSuspect: boolean;
}
