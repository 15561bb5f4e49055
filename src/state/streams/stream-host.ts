import type { CallerRetries } from '../../cluster/rpc/machine/retry-policy.js';
import type { ClusterError } from '../../base/errors.js';
import type { NewRecord } from './machine/packed-records.js';
import type { Chunk } from './machine/chunk.js';
import type { AppendReceipt, ConsumerInfo, StreamDefinition, StreamInfo } from './api.js';
import type { ConsumerSettings } from './consumers/consumer-options.js';
import type { Life } from './lives/log-lives.js';
import type { StartPoint } from './reading/start-point.js';

export type { NewRecord };

/** A part of another log on its way into a stream. */
export interface Transfer extends Chunk {
  /** The id of the log that the batches come from, or of their life in it. */
  readonly log: string;
  /** The stream must have everything of that log before this sequence: else records would be left out unseen. */
  readonly from: number;
}

/** A stream as those see it that collect it. */
export interface SourceInfo extends StreamInfo {
  /** Oldest first. A leader with an earlier release does not say them. */
  readonly lives?: readonly Life[];
  /** Since when the stream misses events, while it cannot store a record that says so. */
  readonly failingSinceMs?: number | undefined;
}

/** What became of one record. */
export type AppendResult = AppendReceipt | { readonly error: ClusterError };

/** What a reader asks for. */
export interface ReadRequest {
  readonly stream: string;
  readonly from: StartPoint;
  /** All topics without it. */
  readonly patterns: readonly string[] | undefined;
  readonly untilNow: boolean;
  /** The reader needs no record from this sequence on, so nothing is sent ahead. Earlier releases ignore it. */
  readonly before?: number;
  /** Also yields chunks without records, so that the reader knows how far it is. */
  readonly tellsProgress?: boolean;
  /** Only from the log with this id: a stream that was removed and defined again has another. The id of its newest life also excludes a later opening. */
  readonly log?: string;
  /** Like `log`, for a reader that copies nothing. It waits for no write, so it also works on a full disk. Earlier releases ignore it. */
  readonly id?: string | undefined;
}

/** Chunks of a stream with backpressure from the reader: nothing is read ahead. */
export interface ChunkSource {
  /** Resolves with the next chunk, or with `undefined` at the end. One call at a time. */
  next(): Promise<Chunk | undefined>;
  close(): void;
}

/**
 * What a member of a consumer says about an event. `done` covers everything up to the sequence when `upTo` is set. With `isStopping`, no handler
 * has seen the event, and the member wants no more; earlier releases do not read it. `beginsTurn` answers `Deliveries.needsTurn`.
 */
export type Settlement =
  | { readonly kind: 'done'; readonly sequence: number; readonly upTo?: boolean }
  | { readonly kind: 'later'; readonly sequence: number; readonly delayMs?: number; readonly isStopping?: boolean }
  | { readonly kind: 'never'; readonly sequence: number; readonly reason: string }
  | { readonly kind: 'working'; readonly sequence: number; readonly beginsTurn?: boolean };

/** Events for a member: the records, and the number of the delivery of each. */
export interface Deliveries {
  readonly chunk: Chunk;
  readonly attempts: readonly number[];
  /** It is one event that must be alone in its process. The member says when it is, and waits for the answer. */
  readonly needsTurn?: boolean;
}

/** The receiving side of a member. */
export interface MemberSink {
  deliver(deliveries: Deliveries): void;
  /** The consumer is gone, or its leader stops. */
  end(error: unknown): void;
}

/** The sending side of a member. */
export interface MemberPort {
  /** The member takes more events. */
  request(count: number): void;
  /** Resolves when the leader has stored it. */
  settle(settlements: readonly Settlement[]): Promise<void>;
  /** `isSettled`: the member has settled every event that its program has seen, so the other deliveries do not count as attempts. */
  leave(isSettled?: boolean): void;
}

/** Names a consumer, and says how it is to be if it is new. */
export interface ConsumerRequest {
  readonly stream: string;
  readonly consumer: string;
  readonly settings: ConsumerSettings;
  /** The member that joins knows `Deliveries.needsTurn`. Earlier releases neither send nor read it. */
  readonly takesTurns?: boolean;
}

/** How a batch of records is appended. */
export interface AppendWishes {
  /** The node on whose beat they travel. They may then wait for those of other nodes. */
  readonly beatOf?: string | undefined;
  /** Nobody reads their receipts. If all are stored, each result may be the receipt of the last one. */
  readonly isBrief?: boolean | undefined;
  /** The errors that the caller retries itself, so the call is not repeated at the old leader. */
  readonly isRetried?: ((error: unknown) => boolean) | undefined;
}

/**
 * The streams of one leader, as the others use them: called directly on the leader itself, and through the internal service from other nodes. Every
 * method rejects with `not-found` for a stream that does not live there. `join`, `update` and the transfers make one attempt, because their callers retry.
 */
export interface StreamHost {
  /** Stores records in order. One that is refused does not keep the others from being stored. */
  append(stream: string, records: readonly NewRecord[], wishes?: AppendWishes): Promise<readonly AppendResult[]>;
  /** Only on the leader itself: stores one record without a call. */
  appendOne?(stream: string, record: NewRecord): Promise<AppendReceipt>;
  read(request: ReadRequest): Promise<ChunkSource>;
  join(request: ConsumerRequest, sink: MemberSink): Promise<MemberPort>;
  /** The next sequence of another log that the stream has not; see `Transfer`. */
  transferPosition(stream: string, log: string): Promise<number>;
  /**
   * Stores records of another log, each once, and returns the new position. They keep their time, their identity and their order. Rejects with
   * `conflict` when records before them are missing.
   */
  transfer(stream: string, transfer: Transfer): Promise<number>;
  info(stream: string): Promise<StreamInfo>;
  sourceInfo(stream: string, retries?: CallerRetries): Promise<SourceInfo>;
  /** Acknowledges everything up to a sequence. */
  acknowledge(request: ConsumerRequest, upTo: number, retries?: CallerRetries): Promise<void>;
  consumerInfo(request: ConsumerRequest): Promise<ConsumerInfo>;
  resetConsumer(request: ConsumerRequest, from: StartPoint): Promise<void>;
  removeConsumer(request: ConsumerRequest): Promise<void>;
  /** Makes this node the leader of a new stream. Nodes of earlier releases reject it. */
  create(stream: string, definition: StreamDefinition): Promise<void>;
  /** See `Streams.update`. `onlyRaises`: the stream gives up nothing, see `raiseDefinition`; earlier releases ignore it. */
  update(stream: string, definition: StreamDefinition, onlyRaises?: boolean): Promise<void>;
  remove(stream: string): Promise<void>;
  /** `NodeStreams.whenKnown` of another node. Releases before 0.3.0 reject. */
  whenKnown?(): Promise<boolean>;
}
