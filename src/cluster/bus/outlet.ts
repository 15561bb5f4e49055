import type { TopicPattern } from '../../base/topic.js';
import type { ConfirmLevel, ConfirmReport, CurrentGroupStrategy, Receipt } from './api.js';
import type { AnswerSink, AnswerSource, BusRequest } from './answers.js';
import type { ExplainedNode } from './explain.js';
import type { BusLinkInfo } from './link-info.js';
import type { Responder } from './responder.js';
import type { Subscriber } from './subscriber.js';
import type { SubscriptionFilter } from './subscription-filter.js';

/** Sends events and requests to other nodes. A bus without a cluster has none. */
export interface Outlet {
  /** Finds the nodes that subscribed to a topic, given in normal form. Fast for frequent topics. */
  find(topic: string): Route;
  findOverlap(patterns: readonly TopicPattern[]): Route;
  /** True if `send` would give a copy to a subscription outside groups. See `Outgoing.bypassed`. */
  hasReceivers(route: Route, bypassed: readonly string[]): boolean;
  /** Accepts one copy for each node of the route, with the groups that the node was chosen for. */
  send(message: Outgoing): SendResult;
  /**
   * The fast form for an event without options on a plain route. Returns the number of nodes that the event was
   * accepted for. Throws `invalid-value`.
   */
  sendPlain(route: Route, topic: string, value: unknown): number;
  /** Nodes with a link that answer requests on a topic. */
  findResponders(topic: string): readonly RemoteResponder[];
  /** Sends a request to one node. `sink` gets the answers and exactly one end. */
  ask(node: RemoteResponder, request: BusRequest, sink: AnswerSink): AnswerSource;
  subscribed(subscriber: Subscriber): void;
  /** `before` is the previous filter. */
  updated(subscriber: Subscriber, before: SubscriptionFilter): void;
  unsubscribed(subscriber: Subscriber): void;
  /** `before` is the previous filter; `undefined` for a new responder. */
  responding(responder: Responder, before?: SubscriptionFilter): void;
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
  /** Calls `run` once when a full lane has capacity again, or at once when this node stops. */
  whenCapacity(run: () => void): void;
  /** Ends every lane and reports what is not acknowledged. A second call does nothing. */
  stop(): void;
  /** True when every lane of the route has capacity. Groups are checked separately. */
  hasCapacity(route: Route): boolean;
}

/** The other nodes that subscribed to a topic. */
export interface Route {
  readonly empty: boolean;
  /** True when all subscriptions outside groups share their node's lane. */
  readonly isPlain: boolean;
  /** What `publish` returns when all nodes of a plain route accept the event and nobody here subscribed. */
  readonly receipt: Receipt;
  readonly groups: readonly RouteGroup[];
}

/** The nodes that have members of one group. */
export interface RouteGroup {
  readonly name: string;
  readonly strategy: CurrentGroupStrategy;
  readonly hasOldName?: boolean;
  readonly nodes: readonly RouteMember[];
}

/** One node's members of a group. */
export interface RouteMember {
  readonly node: string;
  readonly epoch: number;
  /** Age of its oldest member: smaller is older. */
  readonly order: number;
  readonly members: number;
  /** Events sent to it and not acknowledged. */
  readonly inFlight: number;
  /** False while its link is down or the node is suspected. */
  readonly usable: boolean;
  /** False while many events wait for it: another member is better, and a lossless source should pause. */
  readonly hasCapacity: boolean;
  /** The lanes of its lossless members. Without lossless members it is empty, and the node itself chooses one. */
  readonly lanes: readonly RouteLane[];
}

/** A lossless member of a group on another node. */
export interface RouteLane {
  readonly key: string;
  /** Age of the member: smaller is older. */
  readonly order: number;
  readonly inFlight: number;
  readonly hasCapacity: boolean;
}

/** The members on other nodes that were chosen for the groups of an event. */
export interface Winners {
  /** Chosen groups by node; the node chooses the member. */
  readonly byNode: ReadonlyMap<string, readonly string[]>;
  readonly byLane: readonly LaneWinner[];
}

/** A chosen lossless member. */
export interface LaneWinner {
  readonly node: string;
  readonly lane: string;
  readonly group: string;
}

/** One event on its way to other nodes. */
export interface Outgoing {
  /** The nodes that get it; `undefined`: only `winners`. */
  readonly route: Route | undefined;
  readonly topic: string;
  /** True when the topic is a pattern, which receivers compare with the patterns of their subscriptions. */
  readonly broadcast: boolean;
  readonly value: unknown;
  /** See `packedOption`. */
  readonly packed?: Uint8Array | undefined;
  readonly headers: Readonly<Record<string, string>>;
  readonly key: string | undefined;
  readonly ttlMs: number | undefined;
  readonly winners: Winners | undefined;
  readonly confirm: ConfirmListener | undefined;
  /** See `Bypassed`. */
  readonly later?: ((send: () => void) => void) | undefined;
  /** The ids of subscriptions that get the event in another way. A node that has no others gets no copy. */
  readonly bypassed?: readonly string[] | undefined;
}

/** Learns what happened to an event. `settle` is called once for each accepted copy; a node may get several copies. */
export interface ConfirmListener {
  readonly level: ConfirmLevel;
  settle(copy: EventCopy, outcome: ConfirmOutcome): void;
  /** The event was sent to this node again, after its link was lost. */
  resent(node: string): void;
  /** Calls `run` once when nobody waits any more, or at once if that is already so. */
  whenOver(run: () => void): void;
}

/** The outcome for one copy. `unsent`: the node certainly never got it. `handler-dropped`: it got it, and one of its subscriptions did not. `invalid`: its handlers can never take it. */
export type ConfirmOutcome =
  | 'confirmed'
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
}

/** A node that answers requests on a topic. */
export interface RemoteResponder {
  readonly node: string;
  /** Groups that have responders there. Each group gives one answer in the whole cluster. */
  readonly groups: readonly RouteGroup[];
  /** Number of responders outside groups. */
  readonly plain: number;
  /** Each of these has only some topics of its pattern. See `hasTopic`. */
  readonly isUnsure: boolean;
  /** True while the membership suspects the node. */
  readonly isSuspect: boolean;
}
