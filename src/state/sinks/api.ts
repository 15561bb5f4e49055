import type { BusEvent, ConfirmLevel, PublishOptions } from '../../cluster/bus/api.js';
import type { ClusterError } from '../../base/errors.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Partition } from '../../base/partition.js';

/** Publishes events that must not be lost. A _sink_ is a stream, bridge or rule that selects their topic. It counts also while its node is away. */
export interface DurablePublisher {
  /**
   * Publishes an event on the bus, synchronously and once, and brings it to each sink. It waits for sinks that are away, and keeps the order of
   * its calls meanwhile. It never rejects.
   */
  keep(topic: string, value: unknown, options?: KeepOptions): Promise<KeepOutcome>;
  /** False if it is certain that the topic has no sink, so that a plain publish does as well. */
  isNeeded(topic: string, memo?: TopicMemo): boolean;
  /** It only grows. An answer of `isNeeded` holds while it stays the same. `undefined` while the sinks are not certain. */
  readonly revision?: number | undefined;
  readonly pace?: SenderPace | undefined;
}

/** Tells the senders that can wait for a larger batch from those in a hurry. A sender is a connection, named by its client id. */
export interface SenderPace {
  /** Call it for each event of the sender that is acknowledged, and pass the result on as `lingers`. */
  mayLinger(sender: string): boolean;
  /** The sender connects, leaves or gets a command. Its waiting events go now, and its next ones do not linger. */
  hurry(sender: string): void;
  /** An event of the sender lingers. A later one needs `keep` even without an acknowledgement, or it would reach the sinks first. */
  holds(sender: string): boolean;
}

/** What the sender of one topic keeps for the durable publisher, which then looks for receivers only after a change. It begins with the revision -1. */
export interface TopicMemo {
  memoRevision: number;
  /** The sinks of the topic, if nobody else gets its events. */
  onlySinks: readonly Sink[] | undefined;
}

/** Options of `keep`. */
export interface KeepOptions extends PublishOptions {
  /** Events with the same id and topic are stored and counted once, through any node. Different events MUST have different ids. @defaultValue a new one */
  readonly id?: string | undefined;
  /** What other subscribers must confirm. Only with `handled` does their failure change the outcome. @defaultValue nothing */
  readonly level?: ConfirmLevel;
  /** How long to wait for `handled`. @defaultValue 20000 */
  readonly timeoutMs?: number;
  /** How long to wait for the sinks. @defaultValue `timeoutMs` */
  readonly waitMs?: number | undefined;
  /** With it, an event for sinks alone skips the bus and its checks. So the key and the headers MUST be valid, and far below their limits. */
  readonly memo?: TopicMemo | undefined;
  /** The sinks may get it as late as the node option `lingerMax` allows. Other subscribers do not wait for that. */
  readonly lingers?: boolean | undefined;
}

/**
 * - `kept`: all sinks have it. `reached` is 0 if nobody wanted it, and `missing` counts other subscribers that did not confirm `level`.
 * - `retry`: the failure passes. Withhold the acknowledgement, so that the event comes again.
 * - `refused`: the failure is final. The same event would fail again.
 */
export type KeepOutcome =
  | { readonly kind: 'kept'; readonly reached: number; readonly missing: number }
  | { readonly kind: 'retry' | 'refused'; readonly error: ClusterError };

/** The durable publisher, as streams, bridges and rules use it. */
export interface Sinks extends DurablePublisher {
  /** Lists a sink in the registry, or changes what is listed. */
  claim(sink: SinkClaim): Claim;
  /** The sink exists on no node any more. Resolves when the registry has that, or after a few seconds; the removal then goes on. */
  remove(kind: SinkKind, name: string): Promise<void>;
  /** Like `remove`, but it does nothing for a sink that runs here, or that this node has not heard of. So it needs no registry then. */
  removeListed(kind: SinkKind, name: string): Promise<void>;
  /**
   * Says that the resource of a sink was deleted, or exists again. A node that stops the sink late lists it once more, so listeners hear of the deletion
   * again when that entry ends.
   */
  setDeleted(kind: SinkKind, name: string, isDeleted: boolean): void;
  /** Says whether a new registry lacks the resource of a bridge or rule. Such a sink is awaited when it stops here. */
  setForgotten(kind: SinkKind, name: string, isForgotten: boolean): void;
  /** False if it is certain that there is no such sink. */
  mayBeListed(kind: SinkKind, name: string): boolean;
  /** True while acknowledged events wait in the backlog of the sink with this id. `undefined` while a node with replication cannot tell. */
  hasBacklog(id: string): boolean | undefined;
  /** Runs a function when the reports that wait now go to their sinks, so that what it sends shares their writes. That is within one beat, unless it `lingers`. */
  withReports(run: () => void, lingers?: boolean): void;
  /** Says how this node reaches any stream. */
  serveStreams(streams: ServedStreams): void;
  /** Like `keep`, for an event that nobody sends again: it waits for the sinks without a limit. Throws like `publish`. */
  keepOutput(topic: string, value: unknown, options: PublishOptions & { readonly id: string }): KeptOutput;
}

/** Gets the result of one attempt to give an event to a sink. It comes after the call that began the attempt, and neither function throws. */
export interface SinkAnswer {
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** An event for a stream. */
export interface StreamDelivery {
  readonly event: KeptEvent;
  /** All streams that get the same value share it. The first one that encodes the value sets `bytes`. */
  readonly encoded: { bytes: Uint8Array | undefined } | undefined;
}

/** The streams of the cluster, as the durable publisher uses them. */
export interface ServedStreams {
  /** `isOnBeat`: many reports come, and this one has waited for others. */
  append(stream: string, delivery: StreamDelivery, isOnBeat: boolean, answer: SinkAnswer): void;
  /** The leader and the followers that this node last knew of, also those that are away. */
  replicasOf(stream: string): readonly string[];
  /** True if this node knows that the stream with this id was removed, and knows no other one of that name. */
  isRemoved(stream: string, id: string): boolean;
  readonly backlogs: BacklogStreams;
}

/** The streams that keep the events of stuck rules and bridges. */
export interface BacklogStreams {
  has(stream: string): boolean;
  define(stream: string): Promise<void>;
  remove(stream: string): Promise<void>;
  append(stream: string, event: KeptEvent, isOnBeat: boolean, key: string | undefined): Promise<unknown>;
  /** The methods below work only if this is true. */
  isLeader(stream: string): boolean;
  /** Those with events whose leader is this node. */
  listWaiting(): readonly string[];
  isFull(stream: string): boolean;
  /** The first events that are not acknowledged; fewer if they are large. */
  read(stream: string, eventsMax: number): Promise<BacklogBatch>;
}

/** Events of a backlog, in their order. */
export interface BacklogBatch {
  readonly events: readonly BacklogEvent[];
  /** Says that the sink has all of them. */
  readonly acknowledge: () => Promise<void>;
  /** The stream had no further event. */
  readonly isLast: boolean;
}

/** An event of a backlog. Its key chooses the node of the sink. */
export interface BacklogEvent extends KeptEvent {
  readonly key: string | undefined;
}

/** What became of an output. */
export interface KeptOutput {
  readonly reached: number;
  /** Gives `retry` only if the node stops. */
  readonly outcome: Promise<KeepOutcome>;
}

/** What can take events. The id of its subscription is its kind, a space and its name; see `subscriptionId` for partitions. */
export type SinkKind = 'stream' | 'bridge' | 'rule';

/** What all nodes know of a sink. */
export interface Sink {
  readonly kind: SinkKind;
  readonly name: string;
  readonly patterns: readonly string[];
  /** Tells a stream from a removed one of the same name. Only its leader lists it. */
  readonly streamId?: string | undefined;
  /** A stream that is a partition gets only the events whose key is its own. */
  readonly partition?: Partition | undefined;
  /** The group of a bridge or rule. Its strategy chooses the node for each event. */
  readonly group?: string;
  /** Where a rule keeps its state. If it runs on few nodes, the others keep replicas of these. */
  readonly roles?: readonly SinkRole[] | undefined;
  /** While it is stuck, its events may be acknowledged from a backlog. */
  readonly takesBacklog?: true | undefined;
}

/** A role of placement. */
export interface SinkRole {
  readonly name: string;
  readonly slots: number;
  readonly strict: boolean;
}

/** The sinks of the cluster, as a node knows them. */
export interface SinkDirectory {
  /** By their ids. */
  readonly listed: ReadonlyMap<string, Sink>;
  /** Those of all versions on nodes with replication, each as the newest one has it; `undefined` if there is no such node. */
  rolesOf(id: string): readonly SinkRole[] | undefined;
  /** The nodes with replication that run a bridge or rule, also those that are away. */
  nodesOf(id: string): readonly string[];
  /** Hears of each change. It gets the id of a sink that is deleted, which may be before or after the list shows that. */
  listen(listener: (deletedId: string | undefined) => void): Unlisten;
}

/** A sink that runs on this node. */
export interface SinkClaim extends Sink {
  /** This node takes its own events, whatever the group would choose. That suits a rule with state, which forwards each event to the owner of its key anyway. */
  readonly isLocalFirst?: boolean;
  /**
   * Resolves when the event survives this node. It fails for good with `invalid-value`, `invalid-topic` or `too-large`. A stream has none.
   * `overloaded` can begin a backlog, unless its details have `isBackpressure`: the event waits for a full queue that refuses.
   * `isOwn`: this node has made the id and has sent it nowhere before, so the event never comes again after a success.
   */
  readonly take?: (event: KeptEvent, isOwn?: boolean) => Promise<unknown> | undefined;
}

/** An event on its way to a sink. */
export interface KeptEvent extends Omit<BusEvent, 'captures'> {
  /** The same in each repetition, and unique in all clusters. */
  readonly id: string;
  /** For an event of a backlog: when it was stored there, by the wall clock. */
  readonly timeMs?: number;
}

/** See `Sinks.claim`. Its methods do nothing after a later claim of the same sink. */
export interface Claim {
  /** Resolves when no node acknowledges without this sink, or after a few seconds without a registry. */
  known(): Promise<void>;
  /** The sink stops here, and still counts: it moves, or its node stops. */
  release(): void;
  /** A bridge or rule goes on at other nodes. It counts for some more seconds, in which they start it. */
  handOver(): void;
  /** A bridge or rule will not run on this node again. Resolves like `Sinks.remove`. */
  withdraw(): Promise<void>;
}
