/**
 * Validates, normalizes and compares stream definitions, and derives the options of the log that stores a stream. A
 * definition says what a stream records and how long it retains it. A stream with `partitions` is stored as one stream
 * for each partition, and together these form a *group*. `sources` are other streams whose records it collects.
 */
import { ClusterError } from '../../base/errors.ts';
import { optionError, withoutUndefined } from '../../base/option-checks.ts';
import { type Partition, partitionName, partitionsMax } from '../../base/partition.ts';
import { read } from '../../config/read.ts';
import type { LogOptions } from '../../io/storage/log.ts';
import type { StreamDefinition, StreamRetention } from './api.ts';
import { partitionOf, resolveReplication, syncOf } from './replication-settings.ts';
import { streamFields, streamName, type StreamSettings } from './options.ts';

/** Throws `invalid-options` unless `name` is a valid name of a stream or a consumer. */
export function checkStreamName(what: string, name: unknown): void {
  if (typeof name !== 'string' || !streamName.pattern.test(name)) {
    throw optionError(what, `give ${streamName.expected}`, name);
  }
}

/**
 * Validates a definition and normalizes it, with a fixed order and without defaults, so that equal definitions
 * serialize identically.
 */
export function checkDefinition(settings: StreamSettings): StreamDefinition {
  // Pass no default number of replicas, so that the result does not depend on this node's options.
  return resolveReplication(readDefinition(settings), { defaultReplicas: undefined });
}

/** Like `checkDefinition`, but leaves `copies` and `strict` as they are given. */
export function readDefinition(settings: StreamSettings): StreamDefinition {
  const checked = read(streamFields, settings, { ownerName: 'a stream' });
  const { topics = [], sources = [], retention, whenFull, sync, partitions, keyLevels } = checked;
  if (partitions === undefined && keyLevels !== undefined) {
    throw optionError('keyLevels', 'give it only with partitions', keyLevels);
  }
  return {
    ...(topics.length === 0 ? undefined : { topics: topics.toSorted((left, right) => (left < right ? -1 : 1)) }),
    ...(sources.length === 0 ? undefined : { sources }),
    ...(retention === undefined ? undefined : { retention }),
    ...(whenFull === 'drop-oldest' ? undefined : { whenFull }),
    ...(sync === 'always' ? undefined : { sync }),
    ...checkReplication(checked),
    ...withoutUndefined({ partitions, keyLevels }),
  };
}

/**
 * Throws `invalid-options` if a partitioned stream has `sources`, because collected records are not split by key.
 *
 * Built-in features are exempt, and are recognized by passing `keyAfter`, an internal option that programs cannot set.
 * In their streams each partition collects all records, and its reader skips those of the other partitions.
 */
export function checkPartitioned({ sources = [] }: StreamDefinition, keyAfter?: readonly string[]): void {
  if (sources.length > 0 && keyAfter === undefined) {
    throw new ClusterError('invalid-options', 'sources: a stream with partitions has only topics');
  }
}

/** Throws `invalid-options` unless the partitions of a stream can be named after it. */
export function checkGroupName(name: string): void {
  if (streamName.pattern.test(partitionName(name, partitionsMax - 1))) return;
  throw optionError('the name of a stream with partitions', 'give at most 92 characters', name);
}

/**
 * Throws `invalid-options` if a definition requests a different partitioning than the stream has. `existing` is one of
 * its partitions.
 */
export function checkSamePartitioning(
  stream: string,
  existing: Partition | undefined,
  requested: StreamDefinition,
): void {
  const current = { partitions: existing?.count, keyLevels: existing?.keyLevels };
  for (const name of ['partitions', 'keyLevels'] as const) {
    if (requested[name] === undefined || requested[name] === current[name]) continue;
    const text = `stream ${stream} exists with ${name} ${formatValue(current[name])}, which is fixed when a stream is created`;
    throw new ClusterError('invalid-options', `${text}: define a stream of another name for ${requested[name]}`);
  }
}

/** Returns the retention limits of one log. A partition gets an equal share of the stream's limits. */
export function retentionOf(definition: StreamDefinition): Partial<StreamRetention> {
  const { retention = {} } = definition;
  const count = partitionOf(definition)?.count;
  if (count === undefined) return retention;
  const divide = (limit: number | undefined): number | undefined => limit && Math.ceil(limit / count);
  return { ...retention, ...withoutUndefined({ bytes: divide(retention.bytes), events: divide(retention.events) }) };
}

function checkReplication({ copies, strict, sync }: StreamDefinition): StreamDefinition {
  if (strict === true && copies === 1) throw optionError('copies', 'give 2 or 3 for a strict stream', copies);
  if (strict === true && sync !== 'always') throw optionError('sync', "give 'always' for a strict stream", sync);
  return { ...(copies !== undefined && { copies }), ...(strict !== undefined && { strict }) };
}

/**
 * Returns the name of a stream's repair log, which holds replacements for its corrupt records. The name is as long as
 * that of the stream's own log, so it fits the same limit.
 */
export function repairsLogName(stream: string): string {
  return `repair/${stream}`;
}

/** Returns the name of the log that stores a stream. */
export function logName(stream: string): string {
  return `stream/${stream}`;
}

/**
 * Throws `incompatible`, naming the field, when two definitions of one stream differ in more than `copies` and
 * `strict`.
 */
export function checkSameDefinition(stream: string, existing: StreamDefinition, requested: StreamDefinition): void {
  for (const name of ['topics', 'sources', 'retention', 'whenFull', 'sync'] as const) {
    const [existingText, requestedText] = [formatValue(existing[name]), formatValue(requested[name])];
    if (existingText === requestedText) continue;
    throw new ClusterError(
      'incompatible',
      `stream ${stream} exists with ${name} ${existingText}, and is defined here with ${requestedText}: give the same definition everywhere`,
    );
  }
}

/**
 * File size (4 MiB) of a stream that retains only the newest records of each topic, or only unacknowledged ones. Space
 * is freed file by file, so its files are small.
 */
export const smallFileBytes = 0x40_0000;

/** Returns the options of the log that stores a stream. Only the retention deletes records: a full disk refuses appends. */
export function toLogOptions(definition: StreamDefinition): LogOptions {
  const retention = retentionOf(definition);
  const { ageMs } = retention;
  // The log enforces a limit by deleting old records. With `whenFull: refuse`, it therefore does not get these two
  // limits, and the stream rejects appends at them instead.
  const { bytes, events } = definition.whenFull === 'refuse' ? {} : retention;
  const fileBytes = findFileBytes(retention);
  return {
    ...(fileBytes === undefined ? undefined : { fileBytes }),
    durability: ({ always: 'synced', interval: 'interval', never: 'written' } as const)[syncOf(definition)],
    retention: {
      ...(ageMs === undefined ? undefined : { ageMs }),
      ...(bytes === undefined ? undefined : { bytes }),
      ...(events === undefined ? undefined : { records: events }),
    },
  };
}

/**
 * Returns the size of the log's files, or `undefined` for the default. The active file is neither deleted nor
 * compacted, so it must be a small part of the stream: an eighth of its byte limit, from 16 KiB up to 64 MiB.
 */
function findFileBytes({ bytes, eventsPerTopic, untilAcknowledged }: Partial<StreamRetention>): number | undefined {
  const fileBytesMax = untilAcknowledged === true ? smallFileBytes : 0x400_0000;
  if (bytes !== undefined) return Math.min(fileBytesMax, Math.max(0x4000, Math.floor(bytes / 8)));
  return eventsPerTopic === undefined && untilAcknowledged !== true ? undefined : smallFileBytes;
}

/** Formats a value for an error message, or for a comparison. */
export function formatValue(value: unknown): string {
  return value === undefined ? 'not set' : JSON.stringify(value);
}

/**
 * Decodes a definition that was stored on this node or on another one. An earlier release stored `topics: null` for a
 * source with all topics.
 */
export function fromStoredDefinition(stored: StreamDefinition): StreamDefinition {
  if (stored.sources === undefined) return stored;
  const sources = stored.sources.map((source) => withoutUndefined({ ...source, topics: source.topics ?? undefined }));
  return { ...stored, sources };
}
