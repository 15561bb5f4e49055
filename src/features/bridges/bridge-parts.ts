import type { Clock } from '../../base/clock.js';
import type { LimitedLog } from '../../base/limited-log.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import type { Random } from '../../base/random.js';
import type { BridgeServer } from './api/bridge.js';
import type { BridgeIntakeCounters, BridgeReceiveCounters } from './api.js';
import type { BusApi } from '../../cluster/bus/api.js';
import type { Concerns } from '../../host/concerns.js';
import type { Connection } from '../../io/transport/connections.js';
import type { Log } from '../../io/storage/log.js';
import type { StreamDefinition, StreamEvent, StreamGap, Streams } from '../../state/streams/api.js';
import type { AppendQueue, AppendResult, NewRecord, StoreBatch } from '../../state/streams/api/engine.js';
import type { Sinks } from '../../state/sinks/api.js';

/** A queue whose leader is this node. */
export interface QueueLeader {
  readonly log: Pick<Log, 'id' | 'first' | 'end' | 'next' | 'trim'>;
  /** Only one half of a partition can store a position. */
  readonly isStrict: boolean;
  /** Both halves of a partition can have a leader. Their records are merged afterwards, but only one progress remains. */
  readonly canMerge: boolean;
  /** Reads in chunks. `next` waits for records, and resolves with `undefined` after `close`. */
  read(from: number): { next(): Promise<readonly (StreamEvent | StreamGap)[] | undefined>; close(): void };
  /** The age of the first record from a sequence on. */
  findAgeMs(from: number): number | Promise<number>;
  loadProgress(): Uint8Array | undefined;
  /** Resolves when every replica of the queue has it. */
  saveProgress(bytes: Uint8Array): Promise<void>;
}

/** The streams of the cluster, as bridges use them. */
export interface Queues extends Pick<Streams, 'open'> {
  has(stream: string): boolean;
  /** Makes the stream on this node if it is new. At its leader, it changes the definition. */
  define(stream: string, definition: StreamDefinition): Promise<void>;
  /** The nodes with a data folder, sorted. */
  dataNodes(): readonly string[];
  /** The same object as long as the stream stays open on this node. */
  findLeader(stream: string): QueueLeader | undefined;
  listen(onChange: () => void): Unlisten;
  encode(value: unknown): Uint8Array;
  createAppendQueue(stream: string, store: StoreBatch): AppendQueue;
  /** If this node is the leader, stores records without looking whether it has their ids. Otherwise `elsewhere` does it, by default with one call. */
  appendNew(
    stream: string,
    records: readonly NewRecord[],
    elsewhere?: () => Promise<readonly AppendResult[]>,
  ): Promise<readonly AppendResult[]>;
}

/** The id of a record that is finished, and why if it was not delivered. */
export type Receipt = readonly [id: string, failure?: string];

/** The waiting retained messages of one queue. */
export interface FoundRetained {
  readonly topics: readonly string[];
  readonly isPartial: boolean;
  /** The sequence of the last one. */
  readonly last: number;
}

/** How far the queue of a part is sent. */
export interface QueueState {
  readonly node: string;
  readonly part: number;
  /** The first sequence that is not finished. */
  readonly oldest: number;
  readonly end: number;
  /** So long it may stand still although its server works. */
  readonly standstillMs: number;
}

/** What the nodes say about the queues of one bridge. */
export interface QueueAnswers {
  /** It is known to send to the place. */
  readonly isSender: boolean;
  readonly states: readonly QueueState[];
  readonly errors: readonly unknown[];
}

/** The MQTT bridges of all nodes, by their `place`. */
export interface OtherBridges {
  /** Those that send to the place, and those whose file this node does not have. */
  names(place: string): readonly string[];
  queues(bridge: string, place: string): Promise<QueueAnswers>;
  retained(
    bridge: string,
    queue: QueueState,
    filters: readonly string[],
    timeoutMs: number,
  ): Promise<FoundRetained | undefined>;
}

/** What a bridge takes from its node. */
export interface BridgeDeps {
  readonly self: string;
  readonly bus: BusApi;
  readonly queues: Queues;
  /** Until the result is called, a leader that does not run the bridge hands this queue to a node that does. */
  readonly preferAsLeader: (queue: string) => () => void;
  /** Only with replication. */
  readonly sinks?: Sinks | undefined;
  /** Also without replication, because other nodes may have it. */
  readonly claims?: Pick<Sinks, 'claim' | 'remove'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly concerns: Concerns;
  /** The bridge connects to no server, as if it were paused. */
  readonly isIsolated?: boolean;
  /** False while the node starts or stops: its rules and listeners would miss a received message. */
  readonly canPublish: () => boolean;
  /** Resolves when no more bridges are about to start on this node, or with false when the time is over. */
  readonly untilStarted: (timeoutMs: number) => Promise<boolean>;
  readonly others: OtherBridges;
  readonly newId: () => string;
  readonly dial: (server: BridgeServer, defaultPort: number, timeoutMs: number) => Promise<Connection>;
  readonly sendReceipts: (node: string, bridge: string, receipts: readonly Receipt[]) => Promise<void>;
  /** Asks all parts of a bridge why it cannot write. */
  readonly askTrouble: (bridge: string) => Promise<string | undefined>;
}

/** What all parts of one bridge on one node share. */
export interface BridgeParts extends BridgeDeps {
  readonly name: string;
  /** For warnings that each message can cause. */
  readonly log: LimitedLog;
  readonly intake: Record<keyof BridgeIntakeCounters, number>;
  readonly received: Record<keyof BridgeReceiveCounters, number>;
}

/** The stream of one part. */
export function queueName(bridge: string, part: number): string {
  return part === 0 ? `bridge.${bridge}` : `bridge.${bridge}.${part}`;
}
