/**
 * The interface between the users of a stream and its leader. `LocalStreams` implements it on the leader, and
 * `RemoteStreams` over RPC.
 *
 * A _member_ of a consumer is one handler or `for await` loop of a program, and the members share the consumer's
 * events. A member _settles_ an event by reporting the result of handling it.
 */
import type { CallerRetries } from '../../cluster/rpc/machine/retry-policy.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { NewRecord } from './machine/packed-records.ts';
import type { Chunk } from './machine/chunk.ts';
import type { AppendReceipt, ConsumerInfo, StreamDefinition, StreamInfo } from './api.ts';
import type { ConsumerSettings } from './consumers/consumer-options.ts';
import type { MemberVersion } from './consumers/member-version.ts';
import type { LogGeneration } from './generations/log-generations.ts';
import type { StartPoint } from './reading/start-point.ts';

export type { NewRecord };

/** A chunk of another log, to be appended to a stream. */
export interface Transfer extends Chunk {
  /** The id of the source log, or of the generation of it that the batches belong to. */
  readonly log: string;
  /**
   * The stream must already have all records of that log before this sequence, or records would be skipped silently.
   */
  readonly from: number;
}

/**
 * The info of a stream, with the details needed by another stream that has it among its `sources` and copies its
 * records.
 */
export interface SourceInfo extends StreamInfo {
  /**
   * The generations of the log, oldest first. Each time a leader opens the log, a new generation with a random id
   * begins.
   */
  readonly lives: readonly LogGeneration[];
  /** Since when the stream has been missing events without being able to store a gap record. */
  readonly failingSinceMs?: number | undefined;
}

/** The result of appending one record. */
export type AppendResult = AppendReceipt | { readonly error: ClusterError };

/** A request to read a stream. */
export interface ReadRequest {
  readonly stream: string;
  readonly from: StartPoint;
  /** The topics to read; `undefined` for all. */
  readonly patterns: readonly string[] | undefined;
  readonly untilNow: boolean;
  /** The reader needs no record from this sequence on, so none is sent ahead. */
  readonly before?: number;
  /** Also yields chunks without records, so that the reader learns its position. */
  readonly tellsProgress?: boolean;
  /**
   * For a reader that copies the records into another stream: reads only if the stream's log still has this id. A
   * stream that was removed and defined again has another id. The id of the newest generation is accepted too, and also
   * rejects a log that was reopened since. The leader syncs the records before it sends them.
   */
  readonly log?: string;
  /**
   * For any other reader: reads only if the stream still has this id. Unlike `log`, it waits for no write to the disk,
   * so it also works on a full one.
   */
  readonly id?: string | undefined;
}

/** Chunks of a stream with backpressure from the reader: nothing is read ahead. */
export interface ChunkSource {
  /** Resolves with the next chunk, or with `undefined` at the end. One call at a time. */
  next(): Promise<Chunk | undefined>;
  close(): void;
}

/**
 * A member's report on one delivered event.
 *
 * - `done` acknowledges the event, and with `upTo` all events up to the sequence.
 * - `later` requests a redelivery. With `isStopping`, no handler has seen the event, and the member wants no more.
 *   `error` says why the handler failed, for the dead letter after a last attempt. `attempt` identifies the delivery,
 *   so that a late report does not fail the next one.
 * - `never` sends the event to the dead-letter stream.
 * - `working` restarts the acknowledgement deadline. With `beginsTurn`, it reports that the member is ready to handle
 *   an event alone, as `Deliveries.needsTurn` has demanded.
 */
export type Settlement =
  | { readonly kind: 'done'; readonly sequence: number; readonly upTo?: boolean }
  | {
      readonly kind: 'later';
      readonly sequence: number;
      readonly delayMs?: number;
      readonly isStopping?: boolean;
      readonly error?: string;
      readonly attempt?: number;
    }
  | { readonly kind: 'never'; readonly sequence: number; readonly reason: string }
  | { readonly kind: 'working'; readonly sequence: number; readonly beginsTurn?: boolean };

/** Events for a member of a consumer: the records, and the attempt number of each. */
export interface Deliveries {
  readonly chunk: Chunk;
  readonly attempts: readonly number[];
  /**
   * True for a single event that is suspected of crashing its process. It must be handled in a _turn_ of its own, while
   * no other event is handled in that process, so that another crash is not blamed on other events. When the others
   * have finished, the member sends `working` with `beginsTurn`, and calls the handler once the leader has responded.
   */
  readonly needsTurn?: boolean;
}

/** The callbacks through which a member of a consumer receives events. */
export interface MemberSink {
  deliver(deliveries: Deliveries): void;
  /** Called when the consumer is removed, or its leader stops. */
  end(error: unknown): void;
}

/** The methods through which a member of a consumer talks to the leader. */
export interface MemberPort {
  /** Grants credit for `count` more events. */
  request(count: number): void;
  /** Settles events. Resolves when the leader has stored the result. */
  settle(settlements: readonly Settlement[]): Promise<void>;
  /**
   * Leaves the consumer. With `isSettled`, the member has settled every event that its program has seen, so the other
   * deliveries do not count as attempts.
   */
  leave(isSettled?: boolean): void;
}

/** Identifies a consumer, with the settings to use if it does not exist yet. */
export interface ConsumerRequest {
  readonly stream: string;
  readonly consumer: string;
  readonly settings: ConsumerSettings;
  /** Set for a member that consumes a typed event, and must get no record of a later version. */
  readonly event?: MemberVersion | undefined;
}

/** Hints on how a batch of records is appended. */
export interface AppendHints {
  /**
   * The name of the sending node, if it is under load and sends its batches at a fixed interval (its beat). The leader
   * may then wait briefly for the batches of other nodes, and sync them together.
   */
  readonly beatOf?: string | undefined;
  /**
   * True if nobody reads the receipts. If all records are stored, each result may then be the receipt of the last one.
   */
  readonly isBrief?: boolean | undefined;
  /** Selects the errors that the caller retries itself, so that the call is not repeated at the old leader. */
  readonly isRetried?: ((error: unknown) => boolean) | undefined;
}

/**
 * The operations on the streams that one node leads. They are called directly on that node, and through the internal
 * service from other nodes. Every method rejects with `not-found` for a stream that the node does not have. `join`,
 * `update` and the transfers make a single attempt, because their callers retry.
 */
export interface StreamHost {
  /** Stores records in order. A rejected record does not keep the others from being stored. */
  append(stream: string, records: readonly NewRecord[], hints?: AppendHints): Promise<readonly AppendResult[]>;
  /** Stores one record without batching. Available only on the leader itself. */
  appendOne?(stream: string, record: NewRecord): Promise<AppendReceipt>;
  read(request: ReadRequest): Promise<ChunkSource>;
  join(request: ConsumerRequest, sink: MemberSink): Promise<MemberPort>;
  /**
   * Returns the first sequence of another log that the stream does not have yet, which is where the next transfer
   * begins.
   */
  transferPosition(stream: string, log: string): Promise<number>;
  /**
   * Stores records of another log without duplicates, and returns the new position. The records keep their time,
   * identity and order. Rejects with `conflict` if records before them are missing.
   */
  transfer(stream: string, transfer: Transfer): Promise<number>;
  info(stream: string): Promise<StreamInfo>;
  sourceInfo(stream: string, retries?: CallerRetries): Promise<SourceInfo>;
  /** Acknowledges everything up to a sequence. */
  acknowledge(request: ConsumerRequest, upTo: number, retries?: CallerRetries): Promise<void>;
  consumerInfo(request: ConsumerRequest): Promise<ConsumerInfo>;
  resetConsumer(request: ConsumerRequest, from: StartPoint): Promise<void>;
  removeConsumer(request: ConsumerRequest): Promise<void>;
  /** Makes this node the leader of a new stream. */
  create(stream: string, definition: StreamDefinition): Promise<void>;
  /** Changes a definition, like `Streams.update`. With `onlyRaises`, no setting is lowered (see `raiseDefinition`). */
  update(stream: string, definition: StreamDefinition, onlyRaises?: boolean): Promise<void>;
  remove(stream: string): Promise<void>;
}
