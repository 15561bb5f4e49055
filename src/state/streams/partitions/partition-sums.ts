/**
 * Combines the `info` of a stream's partitions, each of which is an ordinary stream with its own sequences. The whole
 * stream has no sequences. Where an ordinary stream reports one, it reports 1 plus the number of records before that
 * point in all partitions.
 */
import { ClusterError, readField } from '../../../base/errors.ts';
import { partitionName } from '../../../base/partition.ts';
import type { ConsumerInfo, StreamInfo } from '../api.ts';

/** The error for an option that gives a sequence for a whole partitioned stream. */
export function sequenceError(stream: string, option: string): ClusterError {
  const remedy = `name one, such as the stream ${partitionName(stream, 0)}`;
  return new ClusterError('invalid-options', `${option}: each partition of ${stream} has its own sequences: ${remedy}`);
}

/** Throws `invalid-options` for `{ sequence }`. */
export function checkNoSequence(stream: string, from: unknown): void {
  if (readField(from, 'sequence') !== undefined) throw sequenceError(stream, 'from');
}

/** Aggregates the `StreamInfo` of all partitions. */
export function sumStreams(name: string, partitions: readonly StreamInfo[]): StreamInfo {
  const unavailable = partitions.find(({ available }) => !available);
  // `home` is the leader. It is empty for a partition that this node does not know, which has no definition either.
  const { home = '', definition = {} } = partitions.find((one) => one.home !== '') ?? {};
  if (unavailable !== undefined) return { name, home: unavailable.home, available: false, definition, partitions };
  const allConsumers = partitions.flatMap(({ consumers = [] }) => consumers);
  const consumers = Array.from(new Set(allConsumers.map((one) => one.name)), (consumer) => {
    return sumConsumers(
      consumer,
      allConsumers.filter((one) => one.name === consumer),
    );
  });
  const first = 1 + sum(partitions, (one) => (one.first ?? 1) - 1);
  const next = 1 + sum(partitions, (one) => (one.next ?? 1) - 1);
  const bytes = sum(partitions, (one) => one.bytes ?? 0);
  return { name, home, available: true, definition, first, next, bytes, consumers, partitions };
}

/** Aggregates the `ConsumerInfo` of one consumer in all partitions. */
export function sumConsumers(name: string, all: readonly ConsumerInfo[]): ConsumerInfo {
  const awaitedVersion = all.find((one) => one.awaitedVersion !== undefined)?.awaitedVersion;
  return {
    name,
    position: 1 + sum(all, ({ position }) => position - 1),
    pending: sum(all, ({ pending }) => pending),
    inFlight: sum(all, ({ inFlight }) => inFlight),
    oldestMs: Math.max(...all.map(({ oldestMs }) => oldestMs)),
    redelivered: sum(all, ({ redelivered }) => redelivered),
    deadLettered: sum(all, ({ deadLettered }) => deadLettered),
    // Each program joins every partition, so a sum would count it many times.
    members: Math.max(...all.map(({ members }) => members)),
    ...(awaitedVersion !== undefined && { awaitedVersion }),
  };
}

function sum<Item>(all: readonly Item[], valueOf: (item: Item) => number): number {
  return all.reduce((total, item) => total + valueOf(item), 0);
}
