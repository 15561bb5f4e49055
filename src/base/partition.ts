/**
 * Maps keys to the partitions of a stream. Stored records rely on these functions, so their results MUST never change.
 */
import { hashPart, hashText } from './hash.ts';
import { segmentToText } from './topic.ts';

/** Maximum number of partitions of a stream. Each one costs its own files and its own messages between nodes. */
export const partitionsMax = 64;

/** Describes an ordinary stream that is one partition of a partitioned stream. */
export interface Partition {
  /** The name of the partitioned stream. */
  readonly group: string;
  /** Zero-based index of this partition. */
  readonly index: number;
  readonly count: number;
  /** Number of leading topic levels that form the partition key. If undefined, all levels do. */
  readonly keyLevels?: number;
  /** Topic prefixes to skip: the key begins after the first one that matches. Only built-in features can set this. */
  readonly keyAfter?: readonly string[];
}

/** Selects the topics of one partition. */
export type TopicPartition = Omit<Partition, 'group'>;

/** Returns the name of the stream that stores one partition. */
export function partitionName(group: string, index: number): string {
  return `${group}.part-${index}`;
}

/** The names of all partitions of a stream. */
export function listPartitions(group: string, count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => partitionName(group, index));
}

/** Returns the index of the partition that a key belongs to. */
export function findKeyPartition(key: string, count: number): number {
  return hashText(key) % count;
}

/**
 * Returns the index of the partition that a normalized topic belongs to. The two levels of a tenant's prefix,
 * `/$tenant/<name>`, do not count towards `keyLevels`, because the tenant does not see them.
 */
export function findTopicPartition(
  topic: string,
  { count, keyLevels, keyAfter }: Omit<Partition, 'group' | 'index'>,
): number {
  if (keyAfter !== undefined) return findKeyPartition(findKeyAfter(topic, keyAfter, keyLevels), count);
  if (keyLevels === undefined) return findKeyPartition(topic, count);
  let end = 0;
  for (
    let levelsLeft = keyLevels + (topic.startsWith('/$tenant/') ? 2 : 0);
    levelsLeft > 0 && end !== -1;
    levelsLeft -= 1
  ) {
    end = topic.indexOf('/', end + 1);
  }
  return hashPart(topic, 0, end === -1 ? topic.length : end) % count;
}

/**
 * Returns the `levels` levels after the first matching prefix. The key is unescaped, so all ways to escape a name give
 * the same key.
 */
function findKeyAfter(topic: string, prefixes: readonly string[], levels = Infinity): string {
  const tenantPrefixLength = topic.startsWith('/$tenant/') ? topic.indexOf('/', '/$tenant/'.length) : 0;
  const prefix = prefixes.find(
    (one) => topic.startsWith(one, tenantPrefixLength) && topic[tenantPrefixLength + one.length] === '/',
  );
  const start = tenantPrefixLength + (prefix?.length ?? 0);
  let end = start;
  for (let levelsLeft = levels; levelsLeft > 0 && end !== -1; levelsLeft -= 1) end = topic.indexOf('/', end + 1);
  const key = topic.slice(start, end === -1 ? undefined : end);
  return key.includes('%') ? segmentToText(key) : key;
}
