/**
 * The interfaces through which other features use durable delivery. A device forgets a report once it is acknowledged,
 * so by then each *sink* must have it: each stream, rule and bridge whose patterns select its topic. The registry lists
 * the sinks, including those whose nodes are down.
 *
 * Code that receives reports calls `keep`, and acknowledges by its outcome. A stream, rule or bridge *claims* its entry
 * in the list while it runs on a node. A *backlog* is a stream that stores the events of a stuck rule or bridge, so
 * that they can still be acknowledged.
 */
import type { BusEvent, ConfirmLevel, PublishOptions } from '../../cluster/bus/api.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Partition } from '../../base/partition.ts';

/**
 * Publishes events that must not be lost. A _sink_ is a stream, bridge or rule whose patterns match the event's topic.
 * A sink is waited for even while its node is down.
 */
export interface DurablePublisher {
  /**
   * False while the cluster has no data directory. No topic has a sink then, and `keep` MUST NOT be called. It becomes
   * true when a data node joins.
   */
  readonly isDurable: boolean;
  /**
   * Publishes an event on the bus, synchronously and once, and delivers it to each sink. Waits for unavailable sinks,
   * and preserves the order of calls meanwhile. Never rejects.
   */
  keep(topic: string, value: unknown, options?: KeepOptions): Promise<KeepOutcome>;
  /** Returns false if the topic certainly has no sink, so that a plain publish is enough. */
  isNeeded(topic: string, memo?: TopicMemo): boolean;
  /**
   * A counter that only grows. A result of `isNeeded` stays valid while it is unchanged. `undefined` while the list of
   * sinks may be stale.
   */
  readonly revision?: number | undefined;
  /** Decides whose events may be delayed for larger batches. `undefined` if none may. */
  readonly pace?: SenderPace | undefined;
}

/**
 * Distinguishes senders that can wait for a larger batch (_linger_) from latency-sensitive ones. A sender is a
 * connection, identified by its client id.
 */
export interface SenderPace {
  /**
   * Returns whether the sender's next event may linger. Call it for each event that needs an acknowledgement, and pass
   * the result as `lingers`.
   */
  mayLinger(sender: string): boolean;
  /**
   * Call it when the sender connects, disconnects or gets a command. Flushes its lingering events, and keeps its next
   * ones from lingering.
   */
  hurry(sender: string): void;
  /**
   * Returns true while an event of the sender lingers. Later events must then use `keep` even if they need no
   * acknowledgement, or they would reach the sinks first.
   */
  holds(sender: string): boolean;
}

/**
 * A cache for one topic, owned by the sender, in which the durable publisher stores the topic's receivers. It looks
 * them up again only when `memoRevision` is out of date. Initialize that to -1, which is never current.
 */
export interface TopicMemo {
  memoRevision: number;
  /** The sinks of the topic, if it has no other subscribers. */
  onlySinks: readonly Sink[] | undefined;
}

export interface KeepOptions extends PublishOptions {
  /**
   * Events with the same id and topic are stored and counted once, whichever node publishes them. Different events MUST
   * have different ids.
   * @defaultValue a generated id
   */
  readonly id?: string | undefined;
  /**
   * The confirmation required from subscribers that are not sinks. Their failure changes the outcome only with the
   * level `handled`, which waits until their handlers have finished.
   * @defaultValue nothing
   */
  readonly level?: ConfirmLevel;
  /** How long to wait for `handled`. @defaultValue 20000 */
  readonly timeoutMs?: number;
  /** How long to wait for the sinks. @defaultValue `timeoutMs` */
  readonly waitMs?: number | undefined;
  /**
   * Lets an event that only sinks receive skip the bus, and with it the bus's validation. The key and the headers MUST
   * therefore be valid, and far below their size limits.
   */
  readonly memo?: TopicMemo | undefined;
  /**
   * Allows delaying the delivery to the sinks by up to the node option `lingerMax`. Other subscribers are not delayed
   * that long.
   */
  readonly lingers?: boolean | undefined;
}

/**
 * The outcome of `keep`.
 *
 * - `kept`: all sinks have the event. `reached` is 0 if it had no receivers, and `missing` counts the other subscribers
 *   that did not confirm `level`.
 * - `retry`: a transient failure. Withhold the acknowledgement, so that the sender resends the event.
 * - `refused`: a permanent failure. The same event would fail again.
 */
export type KeepOutcome =
  | { readonly kind: 'kept'; readonly reached: number; readonly missing: number }
  | { readonly kind: 'retry' | 'refused'; readonly error: ClusterError };

/** The durable publisher, with the additional methods that streams, bridges and rules use. */
export interface Sinks extends DurablePublisher {
  /** Resolves when `keep` knows the sinks, or after a few seconds. A node without data loads them on demand. */
  awaitList(): Promise<void>;
  /** Registers a sink in the registry, or updates its entry. */
  claim(sink: SinkClaim): Claim;
  /**
   * Deletes all entries of a sink that no longer exists on any node. Resolves when the registry has committed that, or
   * after a few seconds, in which case the removal continues in the background.
   */
  remove(kind: SinkKind, name: string): Promise<void>;
  /**
   * Like `remove`, but does nothing if the sink runs on this node, or is not in this node's cached list of sinks. In
   * those cases it does not need the registry.
   */
  removeListed(kind: SinkKind, name: string): Promise<void>;
  /**
   * Records that the resource of a sink was deleted, or exists again. A node that learns of the deletion late can
   * register the sink once more. When that entry is removed too, the listeners of `SinkDirectory` are notified of the
   * deletion again.
   */
  setDeleted(kind: SinkKind, name: string, isDeleted: boolean): void;
  /**
   * Records whether the resource of a bridge or rule was lost, because the registry was recreated without it. When such
   * a sink stops on this node, reports still wait for it, until it runs again.
   */
  setForgotten(kind: SinkKind, name: string, isForgotten: boolean): void;
  /** Returns false if the sink certainly does not exist. */
  mayBeListed(kind: SinkKind, name: string): boolean;
  /**
   * Returns true while acknowledged events wait in the backlog of the sink with this id. Returns `undefined` if the
   * list of sinks may be stale.
   */
  hasBacklog(id: string): boolean | undefined;
  /** Gives access to the backlogs of a rule. Returns `undefined` if it can have none, as in a cluster without data. */
  findBacklog(id: string): RuleBacklog | undefined;
  /**
   * Runs `run` when the pending batch of reports is sent to the sinks, so that its writes share that batch. The delay
   * is at most one batching interval (`Beat`), or the longer `lingerMax` if `lingers` is set.
   */
  withReports(run: () => void, lingers?: boolean): void;
  /** Provides this node's access to the streams of the cluster. */
  serveStreams(streams: ServedStreams): void;
  /**
   * Like `keep`, for the output of a rule, which nobody would resend. Waits for the sinks without a deadline. Throws
   * like `publish`.
   */
  keepOutput(topic: string, value: unknown, options: PublishOptions & { readonly id: string }): DurableOutput;
}

/** The backlogs of a rule: that for all its events, and its *overflow* for those whose keys do not fit. */
export interface RuleBacklog {
  /** Opens the backlog now, and not only after the rule has been stuck for some seconds. */
  open(): void;
  /** Delivers an event from the bus to the rule again, as one with an id, which can wait in a backlog. */
  redeliver(event: Omit<SinkEvent, 'id'>): Promise<void>;
  /** Stores an event in the overflow. Rejects while that opens or closes, and when it is full. */
  overflow(event: SinkEvent): Promise<unknown>;
  /** Deletes the events of both backlogs. Resolves with their number, or `undefined` if a leader could not count them. */
  discard(): Promise<number | undefined>;
}

/**
 * Callbacks for the result of one attempt to deliver an event to a sink. They are called only after the call that
 * started the attempt has returned, and never throw.
 */
export interface DeliveryCallbacks {
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** An event to append to a stream. */
export interface StreamDelivery {
  readonly event: SinkEvent;
  /**
   * Cache of the encoded value, shared by all streams that get the same value. The first stream to encode it sets
   * `bytes`.
   */
  readonly encoded: { bytes: Uint8Array | undefined } | undefined;
}

/** The streams of the cluster, as the durable publisher uses them. */
export interface ServedStreams {
  /**
   * Appends an event to a stream. `isOnBeat` is true under load, when the event has already waited to be batched with
   * others.
   */
  append(stream: string, delivery: StreamDelivery, isOnBeat: boolean, callbacks: DeliveryCallbacks): void;
  /** Returns the last known leader and followers of a stream, including offline ones. */
  replicasOf(stream: string): readonly string[];
  /**
   * Returns true if this node knows that the stream with this id was removed, and knows no other stream with that name.
   */
  isRemoved(stream: string, id: string): boolean;
  readonly backlogs: BacklogStreams;
}

/** The streams that store the events of stuck rules and bridges. */
export interface BacklogStreams {
  has(stream: string): boolean;
  define(stream: string): Promise<void>;
  remove(stream: string): Promise<void>;
  /** Counts the events that wait in a backlog. Resolves with `undefined` while its leader is down. */
  count(stream: string): Promise<number | undefined>;
  append(stream: string, event: SinkEvent, isOnBeat: boolean, key: string | undefined): Promise<unknown>;
  /** Returns true if this node leads the stream. `fillOf` and `read` work only on the leader. */
  isLeader(stream: string): boolean;
  /** Returns the non-empty backlog streams that this node leads. */
  listWaiting(): readonly string[];
  /** Returns the used fraction of a backlog's size. From 1 on it is full. */
  fillOf(stream: string): number;
  /** Reads the oldest unacknowledged events. Returns fewer than `eventsMax` if they are large. */
  read(stream: string, eventsMax: number): Promise<BacklogBatch>;
}

/** Consecutive events of a backlog. */
export interface BacklogBatch {
  readonly events: readonly BacklogEvent[];
  /** False once the stream has been removed, or has another leader. */
  readonly isCurrent: () => boolean;
  /**
   * Sets `outdated` on events of this batch. They are compared with the records that the backlog had when that was last
   * needed, or with `isAfterStall`, with all that it has now.
   */
  readonly markOutdated: (events: readonly BacklogEvent[], isAfterStall: boolean) => Promise<readonly BacklogEvent[]>;
  /** Confirms that the sink has accepted all events of the batch. */
  readonly acknowledge: () => Promise<void>;
  /** True if the stream had no further events. */
  readonly isLast: boolean;
}

/** An event in a backlog. Its key selects the node of the sink that receives it. */
export interface BacklogEvent extends SinkEvent {
  readonly key: string | undefined;
  readonly sequence: number;
  readonly timeMs: number;
}

/** The result of `keepOutput`. */
export interface DurableOutput {
  /** The number of receivers that the event has. 0 if there are none. */
  readonly reached: number;
  /** Resolves with `retry` only if the node stops. */
  readonly outcome: Promise<KeepOutcome>;
}

/**
 * The kind of a sink. A sink's id is its kind, a space and its name, as in `rule hot`. That is also the id of its bus
 * subscription, except that the partitions of a stream share the id of the whole stream.
 */
export type SinkKind = 'stream' | 'bridge' | 'rule';

/** The description of a sink that all nodes share. */
export interface Sink {
  readonly kind: SinkKind;
  readonly name: string;
  readonly patterns: readonly string[];
  /** Distinguishes a stream from a removed one with the same name. Only the leader registers a stream. */
  readonly streamId?: string | undefined;
  /** Set if the stream is a partition, which gets only the events whose key maps to it. */
  readonly partition?: Partition | undefined;
  /** The subscription group of a bridge or rule. The group's strategy chooses the node for each event. */
  readonly group?: string;
  /**
   * The units of replicated state that store a rule's state (see `SinkRole`). If the rule runs on few nodes, other
   * nodes hold replicas of them.
   */
  readonly roles?: readonly SinkRole[] | undefined;
  /** Set if the sink's events may be stored in a backlog, and acknowledged, while the sink is stuck. */
  readonly takesBacklog?: true | undefined;
}

/**
 * One kind of replicated state, such as that of one rule. Its keys are divided into `slots`, each of which moves
 * between nodes as a whole. A `strict` one prefers consistency to availability.
 */
export interface SinkRole {
  readonly name: string;
  readonly slots: number;
  readonly strict: boolean;
}

/** This node's view of the sinks of the cluster. */
export interface SinkDirectory {
  /** All registered sinks, by id. */
  readonly listed: ReadonlyMap<string, Sink>;
  /**
   * Returns the roles of a sink. Its nodes can run different versions of it, so this merges the entries of all of them,
   * and the newest definition of each role wins. Returns `undefined` if there is no such node.
   */
  rolesOf(id: string): readonly SinkRole[] | undefined;
  /** Returns the nodes with a data directory that run a bridge or rule, including offline ones. */
  nodesOf(id: string): readonly string[];
  /**
   * Calls the listener after each change. For a deleted sink it passes the id, either before or after `listed` reflects
   * the deletion.
   */
  listen(listener: (deletedId: string | undefined) => void): Unlisten;
}

/** A sink that runs on this node. */
export interface SinkClaim extends Sink {
  /**
   * If true, this node handles its own events, whichever node the group would choose. That suits a stateful rule, which
   * forwards each event to the owner of its key anyway.
   */
  readonly isLocalFirst?: boolean;
  /**
   * Accepts an event for a bridge or rule; streams do not set it. Resolves when the event would survive the loss of
   * this node.
   *
   * The errors `invalid-value`, `invalid-topic` and `too-large` are permanent. The error `overloaded` can start a
   * backlog for the sink, unless its details have `isBackpressure`. That flag means that the event waits for a full
   * queue which is set to reject new entries, so the sender is meant to slow down.
   *
   * `isOwn` is true if this node generated the id and has not sent the event anywhere before, so no duplicate can
   * follow a success.
   */
  readonly take?: (event: SinkEvent, isOwn?: boolean) => Promise<unknown> | undefined;
}

/** An event that is delivered to a sink. */
export interface SinkEvent extends Omit<BusEvent, 'captures'> {
  /** The id for deduplication. It is the same in every retry, and unique across clusters. */
  readonly id: string;
  /** The wall-clock time at which the event was stored in a backlog, if it comes from one. */
  readonly timeMs?: number;
  /** Set on an event from a backlog that later ones replace, or that is too old. It is a value of `outdatedHeader`. */
  readonly outdated?: string;
}

/**
 * The handle of a sink that `Sinks.claim` has registered. Its methods do nothing after a later claim of the same sink.
 */
export interface Claim {
  /**
   * Resolves when no node can acknowledge an event without this sink, or after a few seconds if the registry is
   * unavailable.
   */
  known(): Promise<void>;
  /** Stops the sink on this node but leaves it registered, because it is moving or the node is stopping. */
  release(): void;
  /**
   * Hands a bridge or rule over to other nodes. Its entry stays for some seconds, so that they have time to start it.
   */
  handOver(): void;
  /** Unregisters a bridge or rule that will not run on this node again. Resolves like `Sinks.remove`. */
  withdraw(): Promise<void>;
}
