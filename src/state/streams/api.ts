import type { Observable } from 'rxjs';
import type { BusEvent } from '../../cluster/bus/api.ts';
import type { Resolved } from '../../config/field.ts';
import type { Duration, Time } from '../../config/units.ts';
import type { AppendOptions, LaterOptions } from './append-options.ts';
import type {
  ConsumerOptions,
  HandleOptions,
  retentionFields,
  sourceFields,
  StreamDefineOptions,
  streamFields,
  StreamOpenOptions,
  StreamSettings,
  StreamStart,
} from './options.ts';
import type { ReadOptions } from './reading/read-options.ts';

export type { AppendOptions, LaterOptions } from './append-options.ts';
export type { ConsumerOptions, HandleOptions, StreamOpenOptions, StreamSettings } from './options.ts';
export type { ReadOptions, StreamGap } from './reading/read-options.ts';

/**
 * Streams record events, so that programs can read past events and then follow new ones. All nodes that define the same
 * name share one stream. One node, the stream's leader, stores the records; any node may append, read and consume.
 */
export interface Streams {
  /**
   * Defines a stream, or joins the existing one with this name. Resolves when its leader is known. An existing stream
   * adopts the settings that make it retain more, such as a longer retention or more topics or replicas. It keeps its
   * other values, with a warning: only `update` changes those. A new stream waits up to five minutes for voters of
   * the registry, and for a node with a data directory, that have not started yet.
   *
   * Rejects with `invalid-options`, also when the stream would collect its own records; with `unavailable` when the
   * leader is needed and is down; with `too-large` for a definition above 16 KiB; and with `overloaded` when the heap
   * of the leader has no capacity for a new stream. `partitions` or `keyLevels` that differ from the existing stream
   * are `invalid-options`. New partitions are `incompatible` on an edge.
   */
  define(name: string, definition?: StreamSettings, options?: StreamDefineOptions): Promise<EventStream>;
  /**
   * Replaces the definition of a stream and keeps its records and consumers. The stream pauses for a moment, as in a
   * restart of its leader. Rejects with `not-found`.
   *
   * `copies`, `strict`, `partitions` and `keyLevels` keep their values if they are omitted. `partitions` and
   * `keyLevels` can never change (`invalid-options`).
   */
  update(name: string, definition: StreamSettings): Promise<EventStream>;
  /**
   * Opens a stream that another node defined. Rejects with `not-found`, or with `unavailable` if a node that may have
   * it does not serve it within 5 seconds. With `wait`, it rejects only after that time.
   */
  open(name: string, options?: StreamOpenOptions): Promise<EventStream>;
  /** Lists all streams of the cluster, and the nodes that store them. */
  list(): Promise<readonly StreamInfo[]>;
  /**
   * Publishes an event on the bus at a later time, by this node's wall clock. Resolves when it is stored: it survives a
   * restart, and is published immediately if its time has passed by then. Rejects with `unavailable` on a node without
   * a data directory, and with `disk-full` when there is no free space.
   */
  publishAt(at: Time, topic: string, value: unknown, options?: LaterOptions): Promise<void>;
  /** Deletes a stream with its records and its consumers, on its leader. Programs that still use it get `not-found`. */
  remove(name: string): Promise<void>;
}

/**
 * What a stream records and how long it keeps it, as the cluster stores it: with numbers for times and sizes, and
 * without defaults.
 */
export interface StreamDefinition extends Partial<Resolved<typeof streamFields>> {}

/** A stream that another one collects. */
export interface StreamSource extends Resolved<typeof sourceFields> {}

/**
 * Limits of a stream. The oldest records are deleted first; without any limit the stream grows until the disk is nearly
 * full.
 */
export interface StreamRetention extends Resolved<typeof retentionFields> {}

/** The handle of a stream, which works on any node. */
export interface EventStream {
  readonly name: string;
  /** Appends a value. Resolves when it is as durable as the stream's `sync` setting requires. */
  append(value: unknown, options?: AppendOptions): Promise<AppendReceipt>;
  /** Reads past events and then follows new ones, without a gap or a duplicate in between. */
  read(options?: ReadOptions): StreamReading;
  /** Returns the consumer with this name, whose position is stored on the stream's leader. */
  consumer(name: string, options?: ConsumerOptions): StreamConsumer;
  info(): Promise<StreamInfo>;
}

/** The result of `append`. */
export interface AppendReceipt {
  /** Grows by one with each record of the stream, from 1. */
  readonly sequence: number;
  /** True if the stream already had a record with this id. */
  readonly repeated: boolean;
  /** In a stream with partitions: the partition that has the record. `sequence` is relative to it. */
  readonly partition?: number;
  /**
   * For a replicated stream: the number of nodes that have the record. 1 if the leader sees no other node with a data
   * directory.
   */
  readonly copies?: number;
}

/** A recorded event. */
export interface StreamEvent<T = unknown> extends BusEvent<T> {
  /** The position of the record in its stream. */
  readonly sequence: number;
  /** In a stream with partitions: the partition that has the record. `sequence` is relative to it. */
  readonly partition?: number;
  /** When the event was recorded, in milliseconds since 1970. */
  readonly timeMs: number;
  readonly id?: string;
  readonly key?: string;
  /**
   * The edge that first recorded the event, if it came from one. An edge is a remote site that sends its records to a
   * central cluster, the hub.
   */
  readonly edge?: string;
}

/**
 * The events of a `read`, with backpressure from the reader. Each `for await` and each subscription starts a new read
 * at `from`. Ends with `unavailable` when the stream's leader is down.
 */
export interface StreamReading extends AsyncIterable<StreamEvent> {
  toObservable(): Observable<StreamEvent>;
}

/**
 * A named consumer. All programs that use the name share its work; events with the same key go to one of them at a
 * time, in order. `await using` stops the handlers and ends the loops of this object, and keeps the stored consumer.
 */
export interface StreamConsumer extends AsyncIterable<Delivery>, AsyncDisposable {
  readonly name: string;
  /**
   * Calls `handle` for each event. The event is acknowledged when the handler returns or its promise resolves. If it
   * fails, the event is redelivered with backoff.
   */
  handle(handle: (event: HandledEvent) => unknown, options?: HandleOptions): RunningHandler;
  /** Acknowledges everything up to this sequence, this one included. */
  acknowledge(upTo: number): Promise<void>;
  info(): Promise<ConsumerInfo>;
  /** Sets the position; what is in flight is forgotten. */
  reset(from: StreamStart): Promise<void>;
  /** Deletes the consumer and its position. */
  remove(): Promise<void>;
}

/** A handler of a consumer. `await using` stops it at the end of the block, and so does calling it. */
export interface RunningHandler extends AsyncDisposable {
  (): Promise<void>;
  /** Takes no more events, and resolves when the running handlers are done and their events are settled. Idempotent. */
  stop(): Promise<void>;
}

/** An event as the handler of a consumer gets it. */
export interface HandledEvent extends StreamEvent {
  /**
   * 1 for the first delivery. It is always set, and optional only so that test doubles of a consumer need not pass it.
   */
  readonly attempt?: number;
}

/**
 * An event delivered to a consumer. It must be settled once, by `done`, `later` or `never`; otherwise it is redelivered
 * after `ackWait`.
 */
export interface Delivery extends StreamEvent {
  /** 1 for the first delivery. */
  readonly attempt: number;
  /** Acknowledges the event. Resolves when the stream's leader has stored that. */
  done(): Promise<void>;
  /**
   * Delivers the event again after this time, such as `'30s'`; a number is milliseconds. Without it, the consumer's
   * backoff applies.
   */
  later(delay?: Duration | number): Promise<void>;
  /** Rejects the event permanently: it goes to the dead-letter stream. */
  never(reason?: string): Promise<void>;
  /** Restarts the `ackWait` timer. */
  stillWorking(): void;
}

/** The state of a stream. */
export interface StreamInfo {
  readonly name: string;
  /**
   * The id of the stream's records. It changes if the stream is removed and defined again. `undefined` while the leader
   * is down.
   */
  readonly id?: string;
  /** The leader: the node that accepts new records. */
  readonly home: string;
  /** The second node of a replicated stream, while it has every confirmed record. */
  readonly copy?: string;
  /** For a stream with `copies: 3`: all nodes besides the leader that have every confirmed record. */
  readonly copyNodes?: readonly string[];
  readonly available: boolean;
  /** Why the stream is unavailable. Only the command line and the HTTP API set it, and not for tenants. */
  readonly reason?: string;
  readonly definition: StreamDefinition;
  /**
   * Sequence of the first record that can be read, and the one that the next record gets. `undefined` while the leader
   * is down.
   */
  readonly first?: number;
  readonly next?: number;
  readonly bytes?: number;
  readonly consumers?: readonly ConsumerInfo[];
  /**
   * The state of each partition. The other fields then cover all partitions: a sequence or a position is 1 plus the
   * number of records before it in all of them. `home` is the leader of an unavailable partition if there is one, and
   * otherwise that of the first.
   */
  readonly partitions?: readonly StreamInfo[];
  /** At an edge: the progress of the transfer to the hub. */
  readonly upstream?: readonly UpstreamInfo[];
  /**
   * The source streams, in this cluster or at the hub, whose records this stream has stopped collecting until an
   * operator intervenes. Not set when there is none.
   */
  readonly stoppedSources?: readonly { readonly source: string; readonly reason: string }[];
}

/** The state of a stream's transfer from an edge to its hub. */
export interface UpstreamInfo {
  /** The stream of the hub; `undefined` while the hub has not said whether it collects this one. */
  readonly target: string | undefined;
  /** Every record before this sequence is stored at the hub. */
  readonly position: number;
  /** Number of records that the hub has not stored, as far as this edge knows. */
  readonly waiting: number;
  /** Approximate size of the waiting records on disk. */
  readonly waitingBytes: number;
  /** Age of the oldest waiting record; 0 when there is none. */
  readonly oldestMs: number;
  /** Since when the hub has been unreachable, by the wall clock; `undefined` while it is connected. */
  readonly unknownSinceMs: number | undefined;
  /** Why nothing is sent until a person acts. Not set while the transfer works, or only waits for the hub. */
  readonly stopped?: string;
}

/** The state of a consumer. */
export interface ConsumerInfo {
  readonly name: string;
  /** Everything before this sequence is acknowledged. */
  readonly position: number;
  /** Events after the position that are not acknowledged, those in flight included. */
  readonly pending: number;
  readonly inFlight: number;
  /** Age of the oldest event that is not acknowledged; 0 when there is none. */
  readonly oldestMs: number;
  readonly redelivered: number;
  readonly deadLettered: number;
  /** Number of programs that are consuming events now. */
  readonly members: number;
  /** Set while an event waits because no program of the consumer has at least this version of its typed event. */
  readonly awaitedVersion?: string;
}
