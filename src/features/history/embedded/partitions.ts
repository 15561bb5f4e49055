/**
 * Maps devices to the partitions of an embedded history, and finds the number of partitions of a stored one (decision
 * 127).
 */
import { ClusterError } from '../../../base/errors.ts';
import { findTopicPartition } from '../../../base/partition.ts';
import { busRootOf, toOwnName } from '../../../base/tenant-names.ts';
import { topicSegment } from '../../../base/topic.ts';
import type { NodeStreams } from '../../../state/streams/api/engine.ts';
import { nameToRef } from '../../devices/api/device-names.ts';

/** Identifies one of the partitions of a history. */
export interface HistoryPartition {
  readonly index: number;
  readonly count: number;
}

/**
 * How the partition key is taken from every topic in `historyTopics`: the `keyLevels` segments after one of the
 * `keyAfter` prefixes, which are the product and the id. This is part of the stored format.
 */
export const deviceKey = { keyAfter: ['/device', '/history', '/scalebus/history'], keyLevels: 2 } as const;

/**
 * Returns the partition whose inbox records the events of a device. The empty name stands for alarms without a device.
 */
export function findDevicePartition(tenant: string | undefined, device: string, count: number): number {
  const ref = device === '' ? undefined : nameToRef(device);
  const topic =
    ref === undefined
      ? '/scalebus/history/alarm'
      : `/device/${topicSegment(toOwnName(ref.product))}/${topicSegment(ref.id)}`;
  return findTopicPartition(busRootOf(tenant) + topic, { ...deviceKey, count });
}

/**
 * Parses the name of a stream of an embedded or database history. `count` is the number of partitions, if the name
 * includes it.
 */
export function readStreamName(stream: string): { history: string; part: string; count?: number } | undefined {
  const [, history, part, count] = /^history\.(.+?)\.(\w+)(?:\.part-\d+|\.\d+-of-(\d+))?$/.exec(stream) ?? [];
  if (history === undefined || part === undefined) return undefined;
  return { history, part, ...(count !== undefined && { count: Number(count) }) };
}

/**
 * Returns the number of partitions of each stored history. If nodes that started separately have created streams for
 * different numbers, the older streams win.
 */
export function listStoredCounts({ parts: { directory } }: NodeStreams): ReadonlyMap<string, number> {
  const found = [...directory.names()].flatMap((stream) => {
    const name = readStreamName(stream);
    if (name === undefined || !/^(?:inbox|commits|young|days|hours)$/.test(name.part)) return [];
    const whole = `history.${name.history}.${name.part}`;
    const count = stream === whole ? 1 : (name.count ?? directory.findPartitions(whole)[0]?.partition.count ?? 1);
    const createdMs = directory.find(stream)?.createdMs ?? 0;
    return [{ history: name.history, count, createdMs }];
  });
  // Later entries of a map overwrite earlier ones, so the oldest stream wins.
  const newestFirst = found.toSorted((one, other) => other.createdMs - one.createdMs);
  return new Map(newestFirst.map(({ history, count }) => [history, count]));
}

/** Throws `invalid-options` if the history is stored with a different number of partitions. */
export function checkPartitionCount(streams: NodeStreams, history: string, count: number): void {
  const stored = listStoredCounts(streams).get(history) ?? count;
  if (stored === count) return;
  const remedy = `give ${stored} again. To change the number, export the readings, and import them into a new history`;
  const has = `history ${toOwnName(history)} is stored with partitions: ${stored}, and cannot get ${count}`;
  throw new ClusterError('invalid-options', `partitions: ${has}: ${remedy}`);
}
