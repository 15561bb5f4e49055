import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { HeapReading } from '../../cluster/access/heap-guard.js';
import type { BusApi } from '../../cluster/bus/api.js';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.js';
import type { Concerns } from '../../host/concerns.js';
import type { AloneTurns } from './consumers/alone-turns.js';
import type { Copies } from '../../host/copies.js';
import type { Codec } from '../../io/codec/api.js';
import type { Log, Logs } from '../../io/storage/log.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { StateChange, StateStore } from '../../io/storage/state-store.js';
import type { Sinks } from '../sinks/api.js';
import type { StreamDefinition } from './api.js';
import type { ReadingCapacity } from './reading/reading-capacity.js';
import type { ValueDecoder } from './reading/event-reader.js';
import type { EarlyFeed } from './recorder-feed.js';
import type { StreamDirectory } from './stream-directory.js';
import type { StreamHost } from './stream-host.js';
import type { StreamOwners } from './stream-owners.js';

/** What streams on this node are built on. */
export interface LocalStreamsParts {
  /** The name of this node. */
  readonly self: string;
  readonly logs: Logs;
  /** Missing where streams run without a node. */
  readonly owners?: StreamOwners;
  readonly store: StateStore;
  readonly bus: BusApi;
  /** The name that recorded events carry, when this node is an edge. */
  readonly edge: string | undefined;
  /** At an edge: holds what the hub may still need. Called for each log before anything is deleted from it. */
  readonly hold?: (log: Log) => void;
  /** The leader of a stream; `undefined` for an unknown one. Throws `unavailable` while it is away. */
  readonly findLeader: (stream: string) => StreamHost | undefined;
  /** Tells the other nodes what lives here. */
  readonly directory: StreamDirectory;
  readonly codec: Codec;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Returns 32 random hexadecimal digits. */
  readonly newId: () => string;
  readonly concerns: Concerns;
  /** The replicas of a stream that is defined without its own. */
  readonly usualCopies?: () => Copies | undefined;
  /** Only with replication. */
  readonly sinks?: Sinks | undefined;
  /** Without it, the number of streams has no limit. */
  readonly readHeap?: (() => HeapReading) | undefined;
  /** True until the node has looked at all streams in its data folder. */
  readonly isStarting?: () => boolean;
}

/** What every stream of a node uses. */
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
  readonly concerns: Concerns;
  readonly decoder: ValueDecoder;
  readonly turns: AloneTurns;
  /** The bytes of the heap at which the process ends. */
  readonly heapLimitBytes?: number | undefined;
  /** Only if the node knows its heap. */
  readonly readingCapacity?: ReadingCapacity | undefined;
  /** The leader of a stream. Throws `unavailable` while it is away. */
  readonly hostOf: (stream: string) => StreamHost;
  /** The name of that leader, also while it is away. */
  readonly leaderOf: (stream: string) => string | undefined;
  /** True while a member does not answer on its link, although others do. */
  readonly isSilent: (node: string) => boolean;
  /** True for a stream whose leader can change. */
  readonly hasCopies: (stream: string) => boolean;
  /** True for a stream that can have two leaders in a partition. */
  readonly canMerge: (stream: string) => boolean;
}

/** Where a leader keeps consumers and positions. */
export type StreamState = Pick<StateStore, 'table' | 'stored'>;

/** What the leader of a replicated stream works with. */
export interface CopiedStorage {
  /** Its `stored` and its readers wait for the followers. So does `stored` of the state. */
  readonly log: Log;
  readonly state: StreamState;
  /** Reads like `log`, but waits at damaged records while a node that may have them is away. */
  readonly patientLog: Pick<Log, 'read'>;
  /** The log of this node alone. */
  readonly ownLog: Log;
  /** Nodes that have the records that were confirmed last. */
  readonly copies: () => number;
  /** The nodes with a complete replica. */
  readonly copyNodes: () => readonly string[];
  /** Rejects if the stream is strict, and another node may have given receipts. */
  readonly checkLeader: () => Promise<void>;
  /** This node has just defined the stream, so it has missed no events. */
  readonly isNew: boolean;
  /** What the last leader has left to this node for recording. */
  readonly findEarlyFeed: () => EarlyFeed | undefined;
}

/** An unreplicated stream that gets followers. */
export interface AdoptedStream {
  readonly stream: string;
  /** The id of its log, which it keeps. */
  readonly id: string;
  readonly definition: StreamDefinition;
  readonly createdMs: number;
}

/** Keeps the files of replicated streams, and decides when this node is their leader. */
export interface StreamsWithCopies {
  has(stream: string): boolean;
  /** True if this node has noted the removal of the stream with this id. */
  isRemoved(id: string): boolean;
  create(stream: string, definition: StreamDefinition): Promise<void>;
  /** Makes a replicated stream of one without. `release` closes that one, and returns what must be stored together with the new row. */
  adopt(facts: AdoptedStream, release: () => Promise<readonly StateChange[]>): Promise<void>;
  redefine(stream: string, definition: StreamDefinition): Promise<void>;
  remove(stream: string): Promise<void>;
}
