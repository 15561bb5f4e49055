/**
 * A partitioned stream has no sequences of its own. Where an ordinary stream reports a sequence, it reports the number
 * of records in all partitions, plus 1.
 */
import { ClusterError, readField } from '../../../base/errors.js';
import { partitionName } from '../../../base/partition.js';
import type { ConsumerInfo, StreamInfo } from '../api.js';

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
  const { home = '', definition = {} } = partitions.find((one) => one.home !== '') ?? {};
  if (unavailable !== undefined) return { name, home: unavailable.home, available: false, definition, partitions };
  const all = partitions.flatMap(({ consumers = [] }) => consumers);
  const consumers = Array.from(new Set(all.map((one) => one.name)), (consumer) => {
    return sumConsumers(
      consumer,
      all.filter((one) => one.name === consumer),
    );
  });
  const first = 1 + sum(partitions, (one) => (one.first ?? 1) - 1);
  const next = 1 + sum(partitions, (one) => (one.next ?? 1) - 1);
  const bytes = sum(partitions, (one) => one.bytes ?? 0);
  return { name, home, available: true, definition, first, next, bytes, consumers, partitions };
}

/** Aggregates the `ConsumerInfo` of one consumer in all partitions. */
export function sumConsumers(name: string, all: readonly ConsumerInfo[]): ConsumerInfo {
  return {
    name,
    position: 1 + sum(all, ({ position }) => position - 1),
    pending: sum(all, ({ pending }) => pending),
    inFlight: sum(all, ({ inFlight }) => inFlight),
    oldestMs: Math.max(...all.map(({ oldestMs }) => oldestMs)),
    redelivered: sum(all, ({ redelivered }) => redelivered),
    deadLettered: sum(all, ({ deadLettered }) => deadLettered),
    members: Math.max(...all.map(({ members }) => members)),
  };
}

function sum<Item>(all: readonly Item[], valueOf: (item: Item) => number): number {
  return all.reduce((total, item) => total + valueOf(item), 0);
}
