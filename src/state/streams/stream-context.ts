/**
 * The dependencies that `start.ts` passes to the two halves of streams: the leader side (`LocalStreams`), and the
 * handles through which programs on any node use a stream. The file also has the interfaces between the leader side and
 * replication.
 */
import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { HeapReading } from '../../cluster/access/heap-guard.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { VersionMismatches } from '../../cluster/bus/event-version.ts';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { ExclusiveTurns } from './consumers/exclusive-turns.ts';
import type { ReplicationFactor } from '../../host/replication-factor.ts';
import type { Codec } from '../../io/codec/api.ts';
import type { Log, Logs } from '../../io/storage/log.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { StateChange, StateStore } from '../../io/storage/state-store.ts';
import type { Sinks } from '../sinks/api.ts';
import type { StreamDefinition } from './api.ts';
import type { ReadingCapacity } from './reading/reading-capacity.ts';
import type { ValueDecoder } from './reading/event-reader.ts';
import type { EarlyFeed } from './recorder-feed.ts';
import type { StreamDirectory } from './stream-directory.ts';
import type { StreamHost } from './stream-host.ts';
import type { StreamOwners } from './stream-owners.ts';

/** The dependencies of the streams that this node leads. */
export interface LocalStreamsParts {
  /** The name of this node. */
  readonly self: string;
  readonly logs: Logs;
  /**
   * Says which resources, such as a bridge or a history, own a stream. `undefined` where streams run without a node.
   */
  readonly owners?: StreamOwners;
  readonly store: StateStore;
  readonly bus: BusApi;
  /**
   * The name that recorded events carry if this node is an edge, which forwards its streams to a central cluster, the
   * hub.
   */
  readonly edge: string | undefined;
  /**
   * At an edge: protects the records that the hub may still need. Called for each log before anything is deleted from
   * it.
   */
  readonly protectUnsentRecords?: (log: Log, stream: string) => void;
  /**
   * Returns the leader of a stream, or `undefined` for an unknown stream. Throws `unavailable` while the leader is
   * offline.
   */
  readonly findLeader: (stream: string) => StreamHost | undefined;
  /** Announces this node's streams to the other nodes. */
  readonly directory: StreamDirectory;
  readonly codec: Codec;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Cancelled when the node begins to stop. `undefined` where streams run without a node. */
  readonly stopRequested?: CancelToken;
  /** Returns 32 random hexadecimal digits. */
  readonly newId: () => string;
  /** Raises health warnings. */
  readonly concerns: NodeHealth;
  /** Returns the replication factor of a stream whose definition has none. */
  readonly defaultReplicationFactor?: () => ReplicationFactor | undefined;
  /** The durable publisher, which holds back the acknowledgement of a device report until the streams have it. */
  readonly sinks: Pick<Sinks, 'claim' | 'keepOutput' | 'mayBeListed' | 'removeListed'>;
  /** Measures the heap. Without it, the number of streams has no limit. */
  readonly readHeap?: (() => HeapReading) | undefined;
  /** Returns true until the node has scanned all streams in its data directory. */
  readonly isStarting?: () => boolean;
}

/** The dependencies that all stream handles of a node share. */
export interface NodeStreamParts {
  readonly bus?: Pick<BusApi, 'tracing'> | undefined;
  readonly contexts?: NodeContexts | undefined;
  readonly self: string;
  /** The name that events of this node carry as their edge. */
  readonly edge: string | undefined;
  readonly codec: Codec;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Raises health warnings. */
  readonly concerns: NodeHealth;
  /** Checks the versions of the typed events that readers get. */
  readonly versionMismatches: VersionMismatches;
  readonly decoder: ValueDecoder;
  /**
   * A lock that lets an event that is suspected of crashing the process be handled alone, while no other consumer of
   * the node handles one.
   */
  readonly exclusiveTurns: ExclusiveTurns;
  /** The heap size at which the process runs out of memory. */
  readonly heapLimitBytes?: number | undefined;
  /** The memory budget of readers. Set only if the heap limit is known. */
  readonly readingCapacity?: ReadingCapacity | undefined;
  /** Returns the leader of a stream. Throws `unavailable` while it is offline. */
  readonly hostOf: (stream: string) => StreamHost;
  /** Returns the name of a stream's leader, even while it is offline. */
  readonly leaderOf: (stream: string) => string | undefined;
  /**
   * Returns true while a member does not respond on its link, although other members respond on theirs, or is so
   * starved of CPU time that its streams are taken from it.
   */
  readonly isUnresponsive: (node: string) => boolean;
  /** Returns true for a replicated stream, whose leader can change. */
  readonly isReplicated: (stream: string) => boolean;
  /** Returns true for a stream that can have two leaders in a network partition. */
  readonly canHaveTwoLeaders: (stream: string) => boolean;
}

/** The store for a leader's consumers and positions. */
export type StreamState = Pick<StateStore, 'table' | 'stored'>;

/** The storage on which the leader of a replicated stream works. */
export interface ReplicatedStorage {
  /**
   * The replicated view of the log. Its readers and its `stored` wait for the followers, and so does `stored` of
   * `state`.
   */
  readonly log: Log;
  readonly state: StreamState;
  /** Reads like `log`, but waits at corrupt records while a node that may have them is offline. */
  readonly repairAwaitingLog: Pick<Log, 'read'>;
  /** The local log, without waiting for followers. */
  readonly localLog: Log;
  /** Returns the number of nodes that have the most recently confirmed records. */
  readonly replicaCount: () => number;
  /** Returns the followers that have every confirmed record. */
  readonly inSyncFollowers: () => readonly string[];
  /** Returns true if nothing can be confirmed until another node starts, because the stream needs a follower. */
  readonly isStranded: () => boolean;
  /**
   * Rejects if the stream is strict (must never have two leaders), and another node may have become the leader and
   * acknowledged appends.
   */
  readonly checkLeader: () => Promise<void>;
  /** Resolves with true if the local disk is full, and a follower with free space can take over. */
  readonly hasSuccessorForFullDisk: () => Promise<boolean>;
  /** Returns true if this leader confirms nothing at present, its disk hangs, or its node is degraded. */
  readonly isImpaired: () => boolean;
  /** True if this node has just defined the stream, so it has missed no events. */
  readonly isNew: boolean;
  /** When recording ended, if this node was the last leader and shut down gracefully. */
  readonly stoppedMs: number | undefined;
  /** Returns the subscription that this node started for a handover from the previous leader, if any. */
  readonly findEarlyFeed: () => EarlyFeed | undefined;
}

/** An unreplicated stream that is being converted to a replicated one. */
export interface AdoptedStream {
  readonly stream: string;
  /** The id of its log, which does not change. */
  readonly id: string;
  readonly definition: StreamDefinition;
  readonly createdMs: number;
}

/** Manages the files of replicated streams, and decides when this node is their leader. */
export interface ReplicatedStreamManager {
  /** Returns true if this node has a replica of the stream. */
  has(stream: string): boolean;
  /** Returns true if this node has recorded the removal of the stream with this id. */
  isRemoved(id: string): boolean;
  create(stream: string, definition: StreamDefinition): Promise<void>;
  /**
   * Converts an unreplicated stream to a replicated one. `release` closes the unreplicated stream, and returns the
   * changes to the state store that must be written together with the metadata of the new replica.
   */
  adopt(adopted: AdoptedStream, release: () => Promise<readonly StateChange[]>): Promise<void>;
  redefine(stream: string, definition: StreamDefinition): Promise<void>;
  remove(stream: string): Promise<void>;
}
