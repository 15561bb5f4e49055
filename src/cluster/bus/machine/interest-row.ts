/**
 * The keys and values of the *interest table*. Each node announces its subscriptions and responders in this replicated
 * table, so that publishers send it only the events and requests that it needs. `InterestWriter` writes the rows, and
 * `Routes` reads those of the peers.
 *
 * A *group* is a set of subscriptions or responders of which only one gets each event or request. A *lane* is a channel
 * on which a peer sends events. Ordinary subscriptions share one, and a subscription with `overflow: 'block'` has its
 * own.
 */
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { topicAlternativesMax, topicLengthMax } from '../../../base/limits.ts';
import type { TopicPartition } from '../../../base/partition.ts';
import { type CurrentGroupStrategy, groupStrategies } from '../api.ts';

/**
 * The key of a row in the interest table, in which a node announces its subscriptions. The first letter is the kind of
 * row.
 *
 *     e PATTERN                events: number of subscriptions outside groups, and the groups
 *     r PATTERN                requests: the same for responders
 *     b LANE                   a subscription with its own lane: its patterns
 *     m LANE                   the same for a group member, in addition to the `e` rows
 *     x BUCKET INDEX PATTERN   events whose segment INDEX has one of these hashes
 *     h BUCKET                 events whose topic has one of these hashes: many topics in few rows
 *
 * Hashes have 32 bits, so a peer may rarely send an event that nobody subscribed to; the receiver drops it. Values
 * begin with a version byte; later versions may append fields.
 */
export type InterestKey =
  | { readonly kind: 'events' | 'requests'; readonly pattern: string }
  | { readonly kind: 'lane'; readonly lane: string }
  | { readonly kind: 'member'; readonly lane: string }
  | { readonly kind: 'indexed'; readonly bucket: number; readonly index: number; readonly pattern: string }
  | { readonly kind: 'hashed'; readonly bucket: number };

/** Parses a row key. Returns `undefined` for an unknown kind, which may come from a newer release. */
export function findInterestKey(key: string): InterestKey | undefined {
  const suffix = key.slice(2);
  if (key[1] !== ' ') return undefined;
  const kind = key[0];
  if (kind === 'e') return { kind: 'events', pattern: suffix };
  if (kind === 'r') return { kind: 'requests', pattern: suffix };
  if (kind === 'b') return { kind: 'lane', lane: suffix };
  if (kind === 'm') return { kind: 'member', lane: suffix };
  if (kind === 'h') return { kind: 'hashed', bucket: Number(suffix) };
  const match = kind === 'x' ? /^(\d{1,4}) (\d{1,2}) (\/.*)$/s.exec(suffix) : null;
  if (match === null) return undefined;
  return { kind: 'indexed', bucket: Number(match[1]), index: Number(match[2]), pattern: match[3] ?? '' };
}

/** Formats a row key. */
export function interestKeyToString(key: InterestKey): string {
  if (key.kind === 'lane') return `b ${key.lane}`;
  if (key.kind === 'member') return `m ${key.lane}`;
  if (key.kind === 'hashed') return `h ${key.bucket}`;
  if (key.kind === 'indexed') return `x ${key.bucket} ${key.index} ${key.pattern}`;
  return key.kind === 'events' ? `e ${key.pattern}` : `r ${key.pattern}`;
}

/** Maximum subscription ids per row. */
export const rowIdsMax = 8;

/** Maximum partitions per row. A node with more of them gets the events of all. */
export const rowPartitionsMax = 32;

/** The interest of one node in a pattern. */
export interface PatternInterest {
  /** Number of subscriptions or responders outside groups. */
  readonly plain: number;
  /**
   * True if the responders outside groups serve only some topics of the pattern, such as those of the devices that are
   * connected to this node. A requester must then first query whether its topic is served.
   */
  readonly isUnsure?: boolean;
  /**
   * The ids of the subscriptions outside groups, at most `rowIdsMax`. Set only if a publisher can reach all of them
   * without the bus, as it reaches a stream that stores device reports. A publisher that does so for every listed id
   * need not send the bus event to this node.
   */
  readonly ids?: readonly string[] | undefined;
  /** If set, the subscriptions outside groups need only the topics of these partitions. */
  readonly partitions?: readonly TopicPartition[] | undefined;
  readonly groups: readonly GroupInterest[];
}

/** One node's members of a group for one pattern. */
export interface GroupInterest {
  readonly name: string;
  readonly strategy: CurrentGroupStrategy;
  /** Creation number of the node's oldest member. A smaller number is older. */
  readonly order: number;
  readonly members: number;
  /** The version of the typed event that the group's first member has subscribed to. */
  readonly version?: string;
}

/** A subscription with its own lane. */
export interface LaneInterest {
  readonly patterns: readonly string[];
  /** Maximum events per frame on the subscription's lane. */
  readonly batchMax: number;
  /** The subscription's group, if it has one. */
  readonly group?: string;
}

/** Writes the value of an `events` or `requests` row. */
export function writePatternInterest(interest: PatternInterest): Uint8Array {
  const writer = new ByteWriter(32);
  writer.u8(rowVersion);
  writer.varint(interest.plain);
  writer.varint(interest.groups.length);
  for (const { name, strategy, order, members } of interest.groups) {
    writer.text(name);
    writer.u8(groupStrategies.indexOf(strategy));
    writer.varint(order);
    writer.varint(members);
  }
  const { ids = [], partitions } = interest;
  // The flags, the ids, the versions and the partitions follow. Each part is written if it, or a later one, has content.
  const hasVersions = partitions !== undefined || interest.groups.some(({ version }) => version !== undefined);
  const hasIds = hasVersions || ids.length > 0;
  if (hasIds || interest.isUnsure === true) {
    writer.u8(interest.isUnsure === true ? 1 : 0);
    // Each group has a flag byte too, in which no flag is defined.
    writer.bytes(new Uint8Array(interest.groups.length));
  }
  if (hasIds) writer.varint(ids.length);
  for (const id of ids) writer.text(id);
  if (hasVersions) for (const { version = '' } of interest.groups) writer.text(version);
  if (partitions !== undefined) writePartitions(writer, partitions);
  return writer.take();
}

/** An optional number is written as 0 if it is missing, and otherwise plus one. */
function writePartitions(writer: ByteWriter, partitions: readonly TopicPartition[]): void {
  writer.varint(partitions.length);
  for (const { index, count, keyLevels, keyAfter } of partitions) {
    for (const number of [index, count, (keyLevels ?? -1) + 1, (keyAfter?.length ?? -1) + 1]) writer.varint(number);
    for (const prefix of keyAfter ?? []) writer.text(prefix);
  }
}

/** Reads the optional partitions. Ignoring malformed ones is safe, because a node without them gets every event. */
function readPartitions(reader: ByteReader): readonly TopicPartition[] | undefined {
  const length = reader.remaining > 0 ? reader.varint() : 0;
  if (length === 0 || length > rowPartitionsMax) return undefined;
  const partitions: TopicPartition[] = [];
  while (partitions.length < length) {
    const [index, count, levels, prefixes] = [reader.varint(), reader.varint(), reader.varint(), reader.varint()];
    if (index >= count || prefixes > reader.remaining + 1) return undefined;
    partitions.push({
      index,
      count,
      ...(levels > 0 && { keyLevels: levels - 1 }),
      ...(prefixes > 0 && { keyAfter: Array.from({ length: prefixes - 1 }, () => reader.text(nameBytesMax)) }),
    });
  }
  return reader.ok ? partitions : undefined;
}

/**
 * Reads the value of an `events` or `requests` row; `undefined` if it is malformed. Groups with an unknown strategy are
 * omitted.
 */
export function readPatternInterest(bytes: Uint8Array): PatternInterest | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() < rowVersion) return undefined;
  const ungroupedCount = reader.varint();
  const count = reader.varint();
  const parsedGroups: (GroupInterest | undefined)[] = [];
  for (let index = 0; index < count && reader.ok; index += 1) {
    const name = reader.text(nameBytesMax);
    const strategy = groupStrategies[reader.u8()];
    const order = reader.varint();
    const members = reader.varint();
    // A group with an unknown strategy keeps its place as `undefined`, because the flags and versions below are positional.
    parsedGroups.push(strategy && { name, strategy, order, members: Math.max(1, members) });
  }
  if (!reader.ok) return undefined;
  const readFlag = (): boolean => reader.remaining > 0 && (reader.u8() & 1) === 1;
  const isUnsure = readFlag();
  parsedGroups.forEach(readFlag);
  const ids = readIds(reader);
  const groups: GroupInterest[] = [];
  for (const group of parsedGroups) {
    const version = reader.remaining > 0 ? reader.text(nameBytesMax) : '';
    if (group === undefined) continue;
    groups.push({ ...group, ...(version !== '' && { version }) });
  }
  const partitions = readPartitions(reader);
  return {
    plain: ungroupedCount,
    groups,
    ...(isUnsure && { isUnsure }),
    ...(ids && { ids }),
    ...(partitions && { partitions }),
  };
}

/**
 * Reads the optional subscription ids. Ignoring malformed ones is safe, because a node without ids gets every event.
 */
function readIds(reader: ByteReader): readonly string[] | undefined {
  const count = reader.remaining > 0 ? reader.varint() : 0;
  if (count === 0 || count > rowIdsMax) return undefined;
  const ids = Array.from({ length: count }, () => reader.text(nameBytesMax));
  return reader.ok ? ids : undefined;
}

/** Writes the value of a `lane` or `member` row. */
export function writeLaneInterest(interest: LaneInterest): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u8(rowVersion);
  writer.varint(interest.batchMax);
  writer.varint(interest.patterns.length);
  for (const pattern of interest.patterns) writer.text(pattern);
  if (interest.group !== undefined) writer.text(interest.group);
  return writer.take();
}

/** Checks whether patterns fit into one `lane` row. Returns the reason if they do not. */
export function findLaneError(patterns: readonly string[], group = ''): string | undefined {
  const { length } = patterns;
  if (length > topicAlternativesMax) return `${length} patterns, more than ${topicAlternativesMax}`;
  const bytes = writeLaneInterest({ patterns, batchMax: Number.MAX_SAFE_INTEGER, group }).length;
  return bytes > laneRowBytesMax ? `${bytes} bytes of patterns, more than ${laneRowBytesMax}` : undefined;
}

/** Reads the value of a `lane` or `member` row; `undefined` if it is malformed. */
export function readLaneInterest(bytes: Uint8Array): LaneInterest | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() < rowVersion) return undefined;
  const batchMax = reader.varint();
  const count = reader.varint();
  if (count > topicAlternativesMax) return undefined;
  const patterns: string[] = [];
  for (let index = 0; index < count && reader.ok; index += 1) patterns.push(reader.text(topicLengthMax * 3));
  const group = reader.remaining > 0 ? reader.text(nameBytesMax) : '';
  if (!reader.ok || batchMax === 0) return undefined;
  return group === '' ? { patterns, batchMax } : { patterns, batchMax, group };
}

/** Writes a sorted set of hashes. Each is stored as the difference to the previous one, in 2 to 4 bytes. */
export function writeHashes(hashes: Iterable<number>): Uint8Array {
  const sorted = Uint32Array.from(hashes).toSorted();
  const writer = new ByteWriter(sorted.length * 4 + 8);
  writer.u8(rowVersion);
  writer.varint(sorted.length);
  let last = 0;
  for (const hash of sorted) {
    writer.varint(hash - last);
    last = hash;
  }
  return writer.take();
}

/** Reads a set of hashes; `undefined` if it is malformed. */
export function readHashes(bytes: Uint8Array): readonly number[] | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() < rowVersion) return undefined;
  const count = reader.varint();
  if (count > reader.remaining) return undefined;
  const hashes: number[] = [];
  let last = 0;
  for (let index = 0; index < count && reader.ok; index += 1) {
    last += reader.varint();
    hashes.push(last);
  }
  return reader.ok && last <= 0xffff_ffff ? hashes : undefined;
}

/** The bucket of a hash: one of 1024, by its upper ten bits. A change rewrites only one bucket. */
export function bucketOf(hash: number): number {
  return hash >>> 22;
}

const rowVersion = 1;
const nameBytesMax = 512;

/** The largest value that a table accepts. */
const laneRowBytesMax = 16_384;
