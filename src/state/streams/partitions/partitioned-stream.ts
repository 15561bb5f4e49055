import { must } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { findKeyPartition, findTopicPartition, listPartitions, type Partition } from '../../../base/partition.ts';
import { normalizeTopic } from '../../../base/topic.ts';
import type {
  AppendOptions,
  AppendReceipt,
  ConsumerOptions,
  EventStream,
  ReadOptions,
  StreamConsumer,
  StreamInfo,
  StreamReading,
} from '../api.ts';
import { checkAppendOptions } from '../append-options.ts';
import { toRules, toSettings } from '../consumers/consumer-options.ts';
import { readOptions } from '../reading/read-options.ts';
import type { NodeStreamParts } from '../stream-context.ts';
import { checkNoSequence, sequenceError, sumStreams } from './partition-sums.ts';
import { PartitionedConsumer } from './partitioned-consumer.ts';
import { readPartitions } from './partitioned-reading.ts';

/** Access to the ordinary streams that serve as partitions. */
export interface PartitionAccess {
  getHandle(name: string): EventStream;
  /** Returns the info of a stream, even while its leader is offline. */
  infoOf(name: string): Promise<StreamInfo>;
}

/** Implements `EventStream` for a partitioned stream on any node, by routing to its partitions. */
export class PartitionedStream implements EventStream {
  readonly name: string;
  /** The partitioning, taken from one partition. `group` is the name of the whole stream. */
  readonly #partitioning: Partition;
  readonly #parts: NodeStreamParts;
  readonly #access: PartitionAccess;
  readonly #partitions: readonly EventStream[];
  #isReplaced = false;

  constructor(partitioning: Partition, parts: NodeStreamParts, access: PartitionAccess) {
    this.name = partitioning.group;
    this.#partitioning = partitioning;
    this.#parts = parts;
    this.#access = access;
    this.#partitions = listPartitions(partitioning.group, partitioning.count).map((name) => access.getHandle(name));
  }

  /**
   * Returns false if the stream of this name now has a different partitioning. This object then rejects appends,
   * because keys would lose their order.
   */
  checkSamePartitioning({ count, keyLevels }: Partition): boolean {
    this.#isReplaced ||= count !== this.#partitioning.count || keyLevels !== this.#partitioning.keyLevels;
    return !this.#isReplaced;
  }

  async append(value: unknown, options?: AppendOptions): Promise<AppendReceipt> {
    const checked = checkAppendOptions(options);
    const { topic = `/stream/${this.name}`, key, expect } = checked;
    if (this.#isReplaced) {
      throw new ClusterError(
        'not-found',
        `stream ${this.name} was removed and has other partitions now: open it again`,
      );
    }
    if (key !== undefined && expect !== undefined) {
      const why = `a key can bring the records of a topic to several partitions of ${this.name}`;
      throw new ClusterError('invalid-options', `expect: give it without key, because ${why}`);
    }
    const partition =
      key === undefined
        ? findTopicPartition(normalizeTopic(topic), this.#partitioning)
        : findKeyPartition(key, this.#partitioning.count);
    const stream = must(this.#partitions[partition], 'the partition of a key');
    return { ...(await stream.append(value, { ...checked, topic })), partition };
  }

  read(given: ReadOptions = {}): StreamReading {
    const { partition, after } = readOptions.read('read', given);
    const { partition: _partition, ...options } = given;
    const { count } = this.#partitioning;
    if (partition === undefined) {
      if (after !== undefined) throw sequenceError(this.name, 'after');
      checkNoSequence(this.name, options.from);
    } else if (partition >= count) throw optionError('partition', `give one from 0 to ${count - 1}`, partition);
    // Only validates the options: `read` throws for invalid ones, and does no I/O yet.
    this.#partitions[0]?.read(options);
    // Read only the requested partition, or all if none is given.
    const chosen = [...this.#partitions.entries()].filter(([index]) => index === (partition ?? index));
    return readPartitions(chosen, options);
  }

  consumer(name: string, options: ConsumerOptions = {}): StreamConsumer {
    const partitions = this.#partitions.map((stream) => stream.consumer(name, options));
    checkNoSequence(this.name, options.from);
    const { ackWaitMs } = toRules(toSettings(options));
    return new PartitionedConsumer(name, { stream: this.name, partitions, ackWaitMs, clock: this.#parts.clock });
  }

  async info(): Promise<StreamInfo> {
    const info = await this.sumInfo();
    if (info.definition.partitions === undefined) {
      throw new ClusterError('not-found', `there is no stream ${this.name}`);
    }
    return info;
  }

  /** Like `info`, but does not reject for a stream that was removed. */
  async sumInfo(): Promise<StreamInfo> {
    return sumStreams(this.name, await Promise.all(this.#partitions.map(({ name }) => this.#access.infoOf(name))));
  }
}
