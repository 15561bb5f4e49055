/** Which partition of a stream has a key. Stored records rely on these functions, so their results MUST never change. */
import { hashPart, hashText } from './hash.js';
import { segmentToText } from './topic.js';

/** Each partition has its own files, and its own messages between the nodes. */
export const partitionsMax = 64;

/** An ordinary stream as a part of a partitioned one. */
export interface Partition {
  /** The name of the partitioned stream. */
  readonly group: string;
  /** From 0. */
  readonly index: number;
  readonly count: number;
  /** The first levels of a topic that are its key. All without it. */
  readonly keyLevels?: number;
  /** The key begins behind the first of these prefixes that the topic has. Only features can give them. */
  readonly keyAfter?: readonly string[];
}

/** The name of the stream that is a partition. */
export function partitionName(group: string, index: number): string {
  return `${group}.part-${index}`;
}

/** The names of all partitions of a stream. */
export function listPartitions(group: string, count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => partitionName(group, index));
}

/** The index of the partition that has a key. */
export function findKeyPartition(key: string, count: number): number {
  return hashText(key) % count;
}

/** The same for a topic in normal form. The root of a tenant does not count as levels, because the tenant does not see it. */
export function findTopicPartition(
  topic: string,
  { count, keyLevels, keyAfter }: Omit<Partition, 'group' | 'index'>,
): number {
  if (keyAfter !== undefined) return findKeyPartition(findKeyAfter(topic, keyAfter, keyLevels), count);
  if (keyLevels === undefined) return findKeyPartition(topic, count);
  let end = 0;
  for (let left = keyLevels + (topic.startsWith('/$tenant/') ? 2 : 0); left > 0 && end !== -1; left -= 1) {
    end = topic.indexOf('/', end + 1);
  }
  return hashPart(topic, 0, end === -1 ? topic.length : end) % count;
}

/** Such a key is made of names, so all ways to escape a name give the same one. */
function findKeyAfter(topic: string, prefixes: readonly string[], levels = Infinity): string {
  const root = topic.startsWith('/$tenant/') ? topic.indexOf('/', '/$tenant/'.length) : 0;
  const prefix = prefixes.find((one) => topic.startsWith(one, root) && topic[root + one.length] === '/');
  const start = root + (prefix?.length ?? 0);
  let end = start;
  for (let left = levels; left > 0 && end !== -1; left -= 1) end = topic.indexOf('/', end + 1);
  const key = topic.slice(start, end === -1 ? undefined : end);
  return key.includes('%') ? segmentToText(key) : key;
}
