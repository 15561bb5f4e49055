import { runUnlessAborted } from '../../base/abort-listener.ts';
import { ClusterError } from '../../base/errors.ts';
import { normalizeSlashes } from '../../base/topic.ts';
import { findReceiverVersion } from '../../cluster/bus/event-version.ts';
import { emptyStringMap } from '../../cluster/rpc/context-meta.ts';
import { refuseLaterVersionsFrom040 } from '../../host/upgrade-from-0.4.ts';
import type {
  AppendOptions,
  AppendReceipt,
  ConsumerOptions,
  EventStream,
  ReadOptions,
  StreamConsumer,
  StreamGap,
  StreamInfo,
  StreamReading,
} from './api.ts';
import { messagingAttributes } from '../../io/metrics/tracing.ts';
import { AppendQueue } from './append-queue.ts';
import { checkAppendOptions, type CheckedAppendOptions, checkWritable } from './append-options.ts';
import { toSettings } from './consumers/consumer-options.ts';
import { createVersionFilter } from './consumers/member-version.ts';
import { checkStreamName } from './definition.ts';
import { findMergeGap } from './reading/check-last-event.ts';
import { EventReader } from './reading/event-reader.ts';
import type { NodeStreamParts } from './stream-context.ts';
import { NodeConsumer } from './consumers/node-consumer.ts';
import { PastReadings } from './reading/past-readings.ts';
import { readOptions } from './reading/read-options.ts';
import { Reading } from './reading/reading.ts';
import { ResumingSource } from './reading/resuming-source.ts';
import { toStartPoint } from './reading/start-point.ts';
import type { ChunkSource, NewRecord, ReadRequest } from './stream-host.ts';

/**
 * The handle of a stream without partitions, for a program on any node. It forwards each operation to the current
 * leader.
 */
export class NodeStream implements EventStream {
  readonly name: string;
  readonly #parts: NodeStreamParts;
  readonly #defaultTopic: string;
  #queue: AppendQueue | undefined;
  /**
   * Remembers where recent reads ended. Merging a stream after a network partition can give those sequences to other
   * records, and a read that resumes there must then report a gap. Created on first use.
   */
  #pastReadings: PastReadings | undefined;

  constructor(name: string, parts: NodeStreamParts) {
    this.name = name;
    this.#parts = parts;
    this.#defaultTopic = `/stream/${name}`;
  }

  append(value: unknown, options?: AppendOptions): Promise<AppendReceipt> {
    try {
      if (this.#queue === undefined) checkWritable(this.name);
      const queue = (this.#queue ??= new AppendQueue(this.name, this.#parts));
      const checked = checkAppendOptions(options);
      const record = this.#toRecord(value, checked);
      const { signal } = checked;
      return signal === undefined ? this.#append(queue, record) : this.#appendUnlessAborted(queue, record, signal);
    } catch (error) {
      return Promise.reject(ClusterError.from(error, 'invalid-value'));
    }
  }

  read(options: ReadOptions = {}): StreamReading {
    const { logger } = this.#parts;
    const warn = (gap: StreamGap): void =>
      logger.warn('a reader of a stream misses events', { stream: this.name, ...gap });
    const { from, after, partition, topics, untilNow, onGap = warn, signal } = readOptions.read('read', options);
    if (from !== undefined && after !== undefined) {
      throw new ClusterError('invalid-options', 'give from or after, not both');
    }
    if (partition !== undefined) {
      throw new ClusterError('invalid-options', `partition: stream ${this.name} has no partitions`);
    }
    const request = {
      stream: this.name,
      from: from ?? toStartPoint(after === undefined ? 'start' : { sequence: after.sequence + 1 }),
      patterns: topics,
      untilNow,
    };
    return new Reading({
      open: () => this.#openSource(request, after, onGap),
      newReader: () => new EventReader(this.#parts.decoder),
      // A program can pass a schema that validates and converts the values.
      convert: this.#parts.versionMismatches.findCheckedConversion(options),
      onGap,
      signal,
      capacity: this.#parts.readingCapacity,
    });
  }

  consumer(name: string, options: ConsumerOptions = {}): StreamConsumer {
    checkStreamName('the name of a consumer', name);
    const event = findReceiverVersion(options);
    const request = { stream: this.name, consumer: name, settings: toSettings(options), event };
    const convert = this.#parts.versionMismatches.findCheckedConversion(options);
    const checked = event && convert && refuseLaterVersionsFrom040(convert, createVersionFilter(event));
    return new NodeConsumer(request, this.#parts, { convert: checked ?? convert, signal: options.signal });
  }

  async info(): Promise<StreamInfo> {
    return this.#parts.hostOf(this.name).info(this.name);
  }

  #openSource(request: ReadRequest, after: ReadOptions['after'], onGap: (gap: StreamGap) => void): ChunkSource {
    const { clock, hostOf, canHaveTwoLeaders } = this.#parts;
    const isReplicated = (): boolean => this.#parts.isReplicated(this.name);
    let uncheckedEvent = after;
    // Where `from: 'new'` began. The next leader must not skip the events that have been appended since.
    let firstNew: number | undefined;
    const open = async (position = firstNew): Promise<ChunkSource> => {
      const host = hostOf(this.name);
      const gap = uncheckedEvent && (await findMergeGap(host, this.name, uncheckedEvent));
      const wasChecked = uncheckedEvent !== undefined;
      uncheckedEvent = undefined;
      if (gap !== undefined) onGap(gap);
      const resumed = position === undefined ? request : { ...request, from: toStartPoint({ sequence: position }) };
      if (resumed.from.kind === 'new' && isReplicated()) {
        firstNew = (await host.info(this.name)).next ?? 1;
        return open();
      }
      if (!canHaveTwoLeaders(this.name)) return host.read(resumed);
      // The check of `after` has already reported a merge before the start of this read.
      return (this.#pastReadings ??= new PastReadings()).open(host, resumed, wasChecked ? undefined : onGap);
    };
    return new ResumingSource({ clock, open, isReplicated });
  }

  #append(queue: AppendQueue, record: NewRecord): Promise<AppendReceipt> {
    return this.#parts.bus?.tracing === undefined ? queue.append(record) : this.#appendTraced(queue, record);
  }

  /** A method of its own, so that an append without a signal creates no closure. */
  #appendUnlessAborted(queue: AppendQueue, record: NewRecord, signal: AbortSignal): Promise<AppendReceipt> {
    return runUnlessAborted(signal, () => this.#append(queue, record));
  }

  #appendTraced(queue: AppendQueue, record: NewRecord): Promise<AppendReceipt> {
    const { topic, head } = record;
    const attributes = messagingAttributes('send', 'append', this.name);
    const span = this.#parts.bus?.tracing?.start({
      name: `append ${this.name}`,
      kind: 'producer',
      topic,
      headers: head.headers,
      attributes,
    });
    if (span === undefined) return queue.append(record);
    return span.run(() => queue.append({ ...record, head: { ...head, headers: span.headers } }));
  }

  #toRecord(value: unknown, options: CheckedAppendOptions): NewRecord {
    const { topic = this.#defaultTopic, id, expect, headers, key } = options;
    const { self, edge, codec } = this.#parts;
    // Copy the headers, because the program may reuse the object while the record is queued.
    const copy = headers === undefined ? emptyStringMap : { ...headers };
    const head = { source: self, id, key, edge, headers: copy, missed: undefined };
    return { topic: normalizeSlashes(topic), head, value: codec.encode(value), expect };
  }
}
