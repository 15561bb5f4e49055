import type { ClusterError } from '../../base/errors.ts';
import { waitMaxMs } from '../../base/limits.ts';
import { partitionsMax } from '../../base/partition.ts';
import { measurePattern } from '../../base/topic.ts';
import type { Given } from '../../config/field.ts';
import {
  boolean,
  callback,
  choice,
  converted,
  count,
  duration,
  either,
  fields,
  having,
  list,
  size,
  text,
  time,
} from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { retry } from '../../config/retry-field.ts';
import { toStartPoint } from './reading/start-point.ts';

/** The syntax of the names of streams and consumers. */
export const streamName = { pattern: /^\w[\w.-]{0,99}$/, expected: '1 to 100 letters, digits, ".", "_" or "-"' };

const pattern = converted(text({ expected: 'a pattern, such as /device/**' }), (given) => {
  // Throws for an invalid pattern.
  measurePattern(given);
  return given;
});
const patterns = list(pattern, { expected: 'a list of patterns, such as ["/device/**"]' });

/** A stream that another one collects. */
export const sourceFields = fields({
  /** The name of the source stream. */
  stream: text({ ...streamName, required: true }),
  /**
   * The edge (a remote site that uploads to a central hub) that has the stream, or `*` for every edge with a stream of
   * this name. On an edge, `hub` selects the hub's stream, for which the edge's account needs the `follow` permission.
   * @defaultValue this cluster
   */
  edge: text({ pattern: /^(?:\*|\w[\w.-]{0,99})$/, expected: `${streamName.expected}, or *` }),
  // Stored resources may have `null` here.
  /** Only events on these patterns. @defaultValue all */
  topics: having(patterns, { takesNull: true }),
});

/** Limits of a stream. */
export const retentionFields = fields({
  /** Records that are older than this are deleted. */
  ageMs: duration(),
  /** Maximum total size of the records. */
  bytes: size(),
  /** Maximum number of records. */
  events: count(),
  /** Keeps the newest records of each topic: with 1, the stream is a table of latest values. */
  eventsPerTopic: count(),
  /** Deletes what every consumer has acknowledged. Before the first consumer exists, everything is kept. @defaultValue false */
  untilAcknowledged: boolean(),
});

/**
 * The definition of a stream, and the fields of the kind `stream`. Definitions are compared as strings, so the order of
 * the fields must not change.
 */
export const streamFields = fields({
  /** Events on these patterns are recorded as the bus delivers them. @defaultValue none: only `append` writes */
  topics: patterns,
  /** Streams whose records are collected here, each once and in order. @defaultValue none */
  sources: list(sourceFields, { expected: 'a list, such as [{ stream: "readings" }]' }),
  /** Retention limits. The oldest records are deleted first. @defaultValue the stream grows until the disk is full */
  retention: retentionFields,
  /**
   * What happens at the retention's limit of bytes or events: `drop-oldest` deletes records, and readers get a gap;
   * `refuse` makes `append` reject with `disk-full`. A full disk always refuses.
   */
  whenFull: choice(['drop-oldest', 'refuse'], { defaultValue: 'drop-oldest' }),
  /**
   * The durability that a receipt from `append` guarantees. `always`: the record survives a power failure. `interval`:
   * a power failure loses at most the last second. `never`: the record survives the end of the process.
   */
  sync: choice(['always', 'interval', 'never'], { defaultValue: 'always' }),
  /**
   * Number of replicas. A receipt means that they have the record, and one of them takes over when the leader is lost.
   * With 3, appends continue while a lost replica is replaced.
   * @defaultValue the existing setting, otherwise that of the nodes: 3 with three voters
   */
  copies: choice([1, 2, 3]),
  /**
   * The stream never has two leaders that acknowledge appends, and a record never changes its sequence. It has two
   * replicas or more and `sync: 'always'`. Its replicas change only where the registry has a majority. With `false`, one disk
   * can acknowledge, and both sides of a network partition may continue; their records are merged afterwards.
   * @defaultValue the existing setting, otherwise true with several replicas, unless `copies` comes with a weaker `sync`
   */
  strict: boolean(),
  /**
   * Splits the stream by key into this many partitions, each with its own leader, replicas and sequences. The number is
   * fixed when the stream is created.
   * @defaultValue the existing setting, otherwise none
   */
  partitions: count({ min: 2, max: partitionsMax }),
  /**
   * With `partitions`: the number of leading topic levels that determine the partition. With 3, all topics below
   * `/device/PRODUCT/ID` share one. It cannot be changed later.
   * @defaultValue the existing setting, otherwise the whole topic
   */
  keyLevels: count({ max: 32 }),
});

/** What a stream records and how long it keeps it, as a program gives it. */
export interface StreamSettings extends Given<typeof streamFields> {}

/** Where reading begins. */
export const startField = converted(
  either(
    [
      fields({
        /** Begins with the record at this position. */
        sequence: count({ min: 0 }),
        /** Begins with the first record at or after this time. */
        time: time(),
      }),
      choice(['start', 'new']),
    ],
    { expected: "'start', 'new', { sequence } or { time }" },
  ),
  toStartPoint,
);

/** Where reading begins: `'start'`, `'new'`, `{ sequence }` or `{ time }`. */
export type StreamStart = Given<typeof startField>;

/** The topics that a reader or consumer selects. */
export const topicsField = list(pattern, { single: true });

/** The options of `streams.define`. */
export const defineOptions = methodOptions({
  /** Ends the wait with `cancelled`. The stream may still be created. */
  signal: signal(),
});

/** Options of `streams.define`. */
export interface StreamDefineOptions extends Given<typeof defineOptions> {}

/** The options of `streams.open`. */
export const openOptions = methodOptions({
  /** How long to wait until some node defines the stream. A shutdown of this node ends the wait with `stopped`. */
  waitMs: duration({ defaultValue: 0, min: 0, max: waitMaxMs, hasFractions: true }),
  /** Ends the wait with `cancelled`. */
  signal: signal(),
});

/** Options of `streams.open`. */
export interface StreamOpenOptions extends Given<typeof openOptions> {}

/** The options of `consumer.handle`. */
export const handleOptions = methodOptions({
  /** Maximum number of events that this handler works on at the same time. */
  concurrency: count({ defaultValue: 64, max: 100_000, aliases: ['concurrencyMax'] }),
  /**
   * Called once if the handler gets no more events: the stream or the consumer was removed (`not-found`), or a
   * record cannot be decoded (`invalid-value`). After a transient error, the consumer resumes automatically.
   */
  onError: callback<(error: ClusterError) => unknown>(),
  /** Stops the handler, like `stop`. */
  signal: signal(),
});

/** Options of `handle`. */
export interface HandleOptions extends Given<typeof handleOptions> {}

/** The options of a consumer. */
export const consumerFields = methodOptions({
  /** Where a new consumer begins. @defaultValue 'start' */
  from: startField,
  /** Only events on these patterns. @defaultValue all */
  topics: topicsField,
  /** An event that is not acknowledged within this time is delivered again. */
  ackWaitMs: duration({ defaultValue: '30s', min: 100, max: '1d' }),
  /** How many times an event is delivered before it goes to the dead-letter stream, and the delays between attempts. */
  retry: retry({ attempts: 10, backoff: '1s', backoffMax: '5m' }),
  /** Name of the dead-letter stream. @defaultValue the stream's name, `.dead.` and the consumer's name */
  deadLetter: text(streamName),
  /** Maximum number of events being handled at the same time, across all programs that share the consumer. */
  inFlightMax: count({ defaultValue: 1000, max: 100_000 }),
  /** Stops the handlers and ends the loops of this consumer object. It is not stored. */
  signal: signal(),
});

/**
 * Options of a consumer. They are stored with the consumer, and new options replace them once no running program uses
 * the old ones.
 */
export interface ConsumerOptions extends Given<typeof consumerFields> {}
