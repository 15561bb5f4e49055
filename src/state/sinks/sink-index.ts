import type { Bypassed } from '../../cluster/bus/bypass.ts';
import { TopicTrie } from '../../cluster/bus/machine/topic-trie.ts';
import { findTopicPartition, type Partition } from '../../base/partition.ts';
import { parsePattern, type TopicPattern } from '../../base/topic.ts';
import { type SinkEntry, subscriptionId } from './sink-entry.ts';

/**
 * The sinks of one topic. The inherited `groups` and `subscriptions` name their bus subscriptions, which the bus must
 * skip, because sinks get the event directly.
 */
export interface TopicSinks extends Bypassed {
  readonly sinks: readonly SinkEntry[];
}

/**
 * The partitions of one stream that have the same patterns. They are one value of the trie, so a topic costs one match
 * and one hash.
 */
interface PartitionSinks {
  /** Any one of the partitions. They all map a topic to a partition index in the same way. */
  readonly key: Partition;
  readonly byIndex: Map<number, SinkEntry>;
}

/**
 * Finds the *sinks* of a topic: the streams, rules and bridges whose patterns match it, and which must have a report
 * before it is acknowledged. Of a stream with partitions, only the partition to which the topic maps is a sink.
 * `SinkList` keeps this index up to date.
 */
export class SinkIndex {
  readonly #trie = new TopicTrie(toTopicSinks);
  readonly #partitioned = new Map<string, PartitionSinks>();

  /** Returns the sinks of a topic. Throws `invalid-topic`. */
  find(topic: string): TopicSinks {
    return this.#trie.find(topic).match;
  }

  add(entry: SinkEntry): void {
    const value = entry.partition === undefined ? entry : this.#addPartition(entry, entry.partition);
    for (const pattern of patternsOf(entry)) this.#trie.add(pattern, value);
  }

  remove(entry: SinkEntry): void {
    const value = entry.partition === undefined ? entry : this.#removePartition(entry, entry.partition);
    if (value !== undefined) for (const pattern of patternsOf(entry)) this.#trie.remove(pattern, value);
  }

  #addPartition(entry: SinkEntry, partition: Partition): PartitionSinks {
    const sinks = this.#partitioned.get(partitionGroupKey(entry)) ?? { key: partition, byIndex: new Map() };
    this.#partitioned.set(partitionGroupKey(entry), sinks);
    sinks.byIndex.set(partition.index, entry);
    // The trie caches its matches, and does not notice that one of its values has changed.
    this.#trie.invalidate();
    return sinks;
  }

  /** Removes a partition. Returns the trie value if this was its last partition. */
  #removePartition(entry: SinkEntry, { index }: Partition): PartitionSinks | undefined {
    const sinks = this.#partitioned.get(partitionGroupKey(entry));
    sinks?.byIndex.delete(index);
    this.#trie.invalidate();
    if (sinks?.byIndex.size !== 0) return undefined;
    this.#partitioned.delete(partitionGroupKey(entry));
    return sinks;
  }
}

/** Returns a key that is equal for the partitions that share one `PartitionSinks`. */
function partitionGroupKey({ partition, patterns }: SinkEntry): string {
  return JSON.stringify([partition?.group, partition?.count, partition?.keyLevels, partition?.keyAfter, patterns]);
}

function patternsOf({ patterns }: SinkEntry): readonly TopicPattern[] {
  return patterns.flatMap((text) => parsePattern(text));
}

/** Converts the trie values that match a topic. Rules and bridges subscribe as a bus `group`, and streams do not. */
function toTopicSinks(values: readonly (SinkEntry | PartitionSinks)[], topic = ''): TopicSinks {
  const sinks: SinkEntry[] = [];
  for (const value of values) {
    const sink = 'byIndex' in value ? value.byIndex.get(findTopicPartition(topic, value.key)) : value;
    if (sink !== undefined) sinks.push(sink);
  }
  return {
    sinks,
    groups: sinks.flatMap(({ group }) => group ?? []),
    subscriptions: sinks.flatMap((sink) => (sink.group === undefined ? [subscriptionId(sink)] : [])),
  };
}
