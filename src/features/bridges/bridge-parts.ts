/**
 * The dependencies of a bridge, which carries events to an external system and back.
 *
 * A bridge has one or more *parts*. Each part has a queue of outgoing messages, which is stored as a stream, and a
 * connection to the external server. The node that is the leader of that stream sends its records. A record is
 * *finished* once it is delivered or dropped, and the stored *progress* says which records are finished.
 */
import type { Clock } from '../../base/clock.ts';
import type { LimitedLog } from '../../base/limited-log.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import type { BridgeServer } from './api/bridge.ts';
import type { BridgeIntakeCounters, BridgeReceiveCounters } from './api.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { Connection } from '../../io/transport/connections.ts';
import type { Log } from '../../io/storage/log.ts';
import type { StreamDefinition, StreamEvent, StreamGap, Streams } from '../../state/streams/api.ts';
import type { AppendQueue, AppendResult, NewRecord, StoreBatch } from '../../state/streams/api/engine.ts';
import type { Sinks } from '../../state/sinks/api.ts';

/** A queue whose leader is this node. */
export interface QueueLeader {
  readonly log: Pick<Log, 'id' | 'first' | 'end' | 'next' | 'trim' | 'bytesFrom'>;
  /** True if the queue never has two working leaders: during a network partition, only one side can store progress. */
  readonly isStrict: boolean;
  /**
   * True if both sides of a network partition can have a leader. Their records are merged afterwards, but only the
   * progress of one side survives.
   */
  readonly canMerge: boolean;
  /** Reads in chunks. `next` waits for records, and resolves with `undefined` after `close`. */
  read(from: number): { next(): Promise<readonly (StreamEvent | StreamGap)[] | undefined>; close(): void };
  /** Returns the age of the first record at or after sequence `from`. */
  findAgeMs(from: number): number | Promise<number>;
  loadProgress(): Uint8Array | undefined;
  /** Resolves when every replica of the queue has stored the progress. */
  saveProgress(bytes: Uint8Array): Promise<void>;
}

/** The streams of the cluster, as bridges use them. */
export interface Queues extends Pick<Streams, 'open'> {
  has(stream: string): boolean;
  /** Creates the stream on this node if it is new. On its leader, updates the definition. */
  define(stream: string, definition: StreamDefinition): Promise<void>;
  /** The nodes with a data directory, sorted. */
  dataNodes(): readonly string[];
  /**
   * Returns the queue if this node is its leader. The result is the same object as long as the stream stays open on
   * this node.
   */
  findLeader(stream: string): QueueLeader | undefined;
  listen(onChange: () => void): Unlisten;
  encode(value: unknown): Uint8Array;
  createAppendQueue(stream: string, store: StoreBatch): AppendQueue;
  /**
   * Appends records that are known to be new. On the leader, this skips the check for duplicate ids. On any other node
   * it calls `appendRemotely`, which by default sends them in one call.
   */
  appendNew(
    stream: string,
    records: readonly NewRecord[],
    appendRemotely?: () => Promise<readonly AppendResult[]>,
  ): Promise<readonly AppendResult[]>;
}

/** The id of a finished record and, if it was not delivered, the reason. */
export type Receipt = readonly [id: string, failure?: string];

/** The retained MQTT messages that are still waiting in one queue. */
export interface FoundRetained {
  readonly topics: readonly string[];
  /** True if `topics` was truncated at a limit. */
  readonly isPartial: boolean;
  /** The sequence of the last of these messages. */
  readonly last: number;
}

/** The send progress of one part's queue. */
export interface QueueState {
  readonly node: string;
  readonly part: number;
  /** The first sequence that is not finished. */
  readonly oldest: number;
  readonly end: number;
  /**
   * The longest time for which the queue may make no progress although its server works. Another bridge that waits for
   * this queue stops waiting after that.
   */
  readonly standstillMs: number;
}

/** The responses of all nodes to a query for the queues of one bridge. */
export interface QueueResponses {
  /** True if a node has confirmed that the bridge sends to the server in the query. */
  readonly sendsToServer: boolean;
  readonly states: readonly QueueState[];
  readonly errors: readonly unknown[];
}

/**
 * Queries the MQTT bridges on all nodes. Before a bridge subscribes, it waits for the retained messages that other
 * bridges still have to send to the same server, because it would otherwise receive outdated values. `serverId`
 * identifies that server by its hosts and user.
 */
export interface OtherBridges {
  /**
   * Lists the bridges that may send to `serverId`: those known to do so, and those whose file this node does not have.
   */
  names(serverId: string): readonly string[];
  queues(bridge: string, serverId: string): Promise<QueueResponses>;
  retained(
    bridge: string,
    queue: QueueState,
    filters: readonly string[],
    timeoutMs: number,
  ): Promise<FoundRetained | undefined>;
}

/** The services of the node that a bridge uses. */
export interface BridgeDeps {
  readonly self: string;
  readonly bus: BusApi;
  readonly queues: Queues;
  /**
   * Registers this node as a preferred leader of the queue, until the returned function is called. A leader that does
   * not run the bridge hands the queue to a node that does.
   */
  readonly preferAsLeader: (queue: string) => () => void;
  /**
   * The *sinks* of an event are the streams, rules and bridges that must store it before it is acknowledged. The bridge
   * registers as one, and waits for those of the messages that it receives.
   */
  readonly sinks: Pick<Sinks, 'claim' | 'remove' | 'keep'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Records the warnings that `scalebus status` shows. */
  readonly nodeHealth: NodeHealth;
  /** If true, the bridge connects to no server, as if it were paused. */
  readonly isIsolated?: boolean;
  /** False while the node starts or stops, when its rules and listeners would miss a received message. */
  readonly canPublish: () => boolean;
  /** Resolves with true when no more bridges are about to start on this node, or with false after the timeout. */
  readonly untilStarted: (timeoutMs: number) => Promise<boolean>;
  readonly otherBridges: OtherBridges;
  readonly newId: () => string;
  readonly dial: (server: BridgeServer, defaultPort: number, timeoutMs: number) => Promise<Connection>;
  /** Reports the outcomes of messages to the node on which their senders wait for delivery (`ack: delivered`). */
  readonly sendReceipts: (node: string, bridge: string, receipts: readonly Receipt[]) => Promise<void>;
  /** Queries all parts of a bridge for the reason why it cannot write. */
  readonly fetchWriteError: (bridge: string) => Promise<string | undefined>;
}

/** The dependencies and counters that all classes of one bridge share on one node. */
export interface RunningBridgeDeps extends BridgeDeps {
  readonly name: string;
  /** Rate-limited log, for warnings that every message could cause. */
  readonly log: LimitedLog;
  /** Counts the outgoing events that are not in a queue, because they are still on their way there or were rejected. */
  readonly intake: Record<keyof BridgeIntakeCounters, number>;
  /** Counts the messages from the external server, by outcome. */
  readonly received: Record<keyof BridgeReceiveCounters, number>;
}

/** Returns the name of the stream that is the queue of one part. */
export function queueName(bridge: string, part: number): string {
  return part === 0 ? `bridge.${bridge}` : `bridge.${bridge}.${part}`;
}
