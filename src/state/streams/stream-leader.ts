import { ByteWriter } from '../../base/bytes.ts';
import { markAsMayHaveRun, ClusterError, readField } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { replayedLetterHeader } from '../../cluster/access/system-names.ts';
import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import type { ReceivedRecord } from './machine/packed-records.ts';
import { readRecordHead, type RecordHead, writeRecordHead } from './machine/record-head.ts';
import type { BatchOrigin, Durability, Log, NewBatch, WriteTiming } from '../../io/storage/log.ts';
import type { AppendReceipt, StreamDefinition, StreamRetention } from './api.ts';
import { retentionOf } from './definition.ts';
import { syncOf } from './replication-settings.ts';
import type { LogGenerations } from './generations/log-generations.ts';
import type { ReplicatedStorage } from './stream-context.ts';
import { streamFillOf } from './stream-fill.ts';
import type { AppendResult } from './stream-host.ts';
import { NewestPerTopic } from './reading/newest-per-topic.ts';
import { TopicHeads } from './reading/topic-heads.ts';
import type { IndexCapacity } from './capacity/index-capacity.ts';
import type { IndexOwner } from './capacity/index-table.ts';
import { type IndexedRecord, RecentIds, type StreamIndex } from './stream-index.ts';
import { TopicCleaner } from './topic-cleaner.ts';

/**
 * An observer of newly appended records. A merge after a network partition uses it to recognize the records that the
 * leader already has. It gets the ids of the records, and for those that were copied from another log, their position
 * in that log (origin).
 */
export interface RecordWatcher {
  readonly ids: StreamIndex;
  addOrigin(origin: BatchOrigin): void;
}

/** The dependencies that all leaders and followers of a node share. */
export interface LeaderParts {
  readonly logger: Logger;
  /** The heap budget that the indexes of all streams share. */
  readonly capacity?: IndexCapacity;
}

/**
 * The write path of one stream on its leader. It appends records to the log, drops duplicate ids, and enforces the
 * limits of `whenFull: refuse`. It also checks `expect`, which makes an append fail if its topic has a record after
 * that sequence. `HostedStream` adds the readers and consumers.
 *
 * An append has two steps. `write` assigns the sequence synchronously, and the record is confirmed once `stored()`
 * resolves. For a replicated stream, that includes the followers.
 *
 * The indexes for ids and `expect` are built from the log on first use. While one is loading, all calls of `append`
 * wait, so that records keep their order. The indexes include unconfirmed records, so they are discarded and rebuilt
 * after a failed write.
 *
 * After `refuse`, every write throws.
 */
export class StreamLeader {
  readonly name: string;
  readonly definition: StreamDefinition;
  readonly log: Log;
  readonly #durability: Durability;
  /** The limits at which appends are rejected. Set only with `whenFull: refuse`. */
  readonly #sizeLimits: Partial<StreamRetention> | undefined;
  /** The replicated storage. `undefined` for an unreplicated stream. */
  readonly replicated: ReplicatedStorage | undefined;
  readonly #indexCapacity: IndexCapacity | undefined;
  #watcher: RecordWatcher | undefined;
  #generations: LogGenerations | undefined;
  /**
   * The index of recent ids. Like `#newestSequences`, it is created on first use, and is usable once it is in
   * `completeIndexes`.
   */
  #ids: RecentIds | undefined;
  /** The index of each topic's newest sequence, for `expect`. */
  #newestSequences: TopicHeads | undefined;
  /** The index of the records to retain. Set only with `retention.eventsPerTopic`. */
  readonly newestPerTopic: NewestPerTopic | undefined;
  readonly #cleaner: TopicCleaner | undefined;
  /** The error with which all writes fail after `refuse`. */
  #rejectionError: ClusterError | undefined;
  /**
   * The cached error for a full stream. Thousands of appends can fail with it at a time, and creating stack traces
   * would be most of their cost.
   */
  #limitError: ClusterError | undefined;
  /** The cached result of the size check, valid while the log has the same `first` and `end`. */
  #cachedSizeCheck: { readonly first: number; readonly end: number; readonly hasCapacity: boolean } | undefined;
  /** The last promise of `log.stored` that has a failure handler attached. */
  #lastStored: Promise<void> | undefined;
  /** Set while an index is loading. All appends wait for it, so that they keep their order. */
  #loading: Promise<void> | undefined;

  constructor(
    name: string,
    definition: StreamDefinition,
    storage: Log | ReplicatedStorage,
    { logger, capacity }: LeaderParts,
  ) {
    const log = 'localLog' in storage ? storage.log : storage;
    this.replicated = 'localLog' in storage ? storage : undefined;
    this.name = name;
    this.definition = definition;
    this.log = log;
    this.#indexCapacity = capacity;
    const perTopic = definition.retention?.eventsPerTopic;
    if (perTopic !== undefined) {
      this.newestPerTopic = new NewestPerTopic(this.#ownLog, perTopic, this.indexOwner);
      this.#cleaner = new TopicCleaner(name, log, this.newestPerTopic, logger);
    }
    this.#durability = durabilities[syncOf(definition)];
    const refuses = definition.whenFull === 'refuse' && definition.retention !== undefined;
    this.#sizeLimits = refuses ? retentionOf(definition) : undefined;
  }

  /** The stream and the heap budget to which the indexes of this leader are charged. */
  get indexOwner(): IndexOwner {
    return { stream: this.name, capacity: this.#indexCapacity };
  }

  /**
   * Stores a record, and resolves with its receipt once it is confirmed. A duplicate id gets the sequence of the
   * earlier record. Rejects with `conflict` if the topic has a record after `expect`.
   */
  async append(record: ReceivedRecord): Promise<AppendReceipt> {
    const { head, expect } = record;
    for (let loading = this.#loadIndexesFor(record); loading !== undefined; loading = this.#loadIndexesFor(record)) {
      try {
        await loading;
      } catch (error) {
        // A record that needs no index has waited only to keep its order, so it ignores the failure.
        if (head.id !== undefined || expect !== undefined) throw error;
      }
    }
    const receipt = this.#writeUnlessDuplicate(record);
    try {
      await this.stored();
    } catch (error) {
      // A failed write may have partly reached the disk, including this record.
      throw markAsMayHaveRun(ClusterError.from(error, 'disk-failed'));
    }
    return this.replicated === undefined ? receipt : withReplicaCount(receipt, this.replicated.replicaCount());
  }

  /**
   * Like `append` for each record, but all of them wait for one promise. If a full disk has refused them all, and a
   * follower has space, they fail with `unavailable`. The refusal starts a handover, for which the writer then waits.
   */
  async appendAll(records: readonly ReceivedRecord[]): Promise<readonly AppendResult[]> {
    const results = await this.#appendBatch(records);
    if (this.replicated === undefined || !results.every(isRefusedByFullDisk)) return results;
    if (!(await this.replicated.hasSuccessorForFullDisk())) return results;
    const error = new ClusterError('unavailable', `stream ${this.name} changes its leader, whose disk is full`);
    return results.map(() => ({ error }));
  }

  async #appendBatch(records: readonly ReceivedRecord[]): Promise<readonly AppendResult[]> {
    // Append one by one if any record has `expect`, because one record can evict from the index the topic that the next
    // one checks.
    if (records.some((record) => record.expect !== undefined || this.#loadIndexesFor(record) !== undefined)) {
      return Promise.all(records.map((record) => this.append(record).catch(toFailure)));
    }
    const results = records.map((record) => {
      try {
        return this.#writeUnlessDuplicate(record);
      } catch (error) {
        return toFailure(error);
      }
    });
    if (results.every((result) => 'error' in result)) return results;
    try {
      await this.stored();
    } catch (error) {
      const failure = { error: markAsMayHaveRun(ClusterError.from(error, 'disk-failed')) };
      return results.map((result) => ('error' in result ? result : failure));
    }
    const replicas = this.replicated?.replicaCount();
    return replicas === undefined
      ? results
      : results.map((result) => ('error' in result ? result : withReplicaCount(result, replicas)));
  }

  /** Writes a record, unless its id is a duplicate. The receipt is valid once `stored()` resolves. */
  #writeUnlessDuplicate(record: ReceivedRecord): AppendReceipt {
    const { topic, head, expect } = record;
    const sequence = head.id === undefined ? undefined : this.#ids?.find(head.id);
    if (sequence !== undefined) return { sequence, repeated: true };
    if (expect !== undefined) this.#checkExpect(topic, expect);
    return { sequence: this.write(record), repeated: false };
  }

  /** With `eventsPerTopic`, loads the index of the newest records, and starts deleting superseded ones. */
  async open(): Promise<void> {
    await this.newestPerTopic?.load();
    void this.#cleaner?.check();
  }

  /** Opens the stream, and then runs `start`. If either fails, the indexes release their heap budget. */
  async openThen<Result>(start: () => Promise<Result>): Promise<Result> {
    try {
      await this.open();
      return await start();
    } catch (error) {
      this.releaseIndexes();
      throw error;
    }
  }

  /** Rejects all further records with `error`. */
  refuse(error: ClusterError): void {
    this.#rejectionError = error;
    this.releaseIndexes();
  }

  /** Releases the heap budget of the indexes. */
  releaseIndexes(): void {
    for (const index of [this.#ids, this.#newestSequences, this.newestPerTopic, this.#watcher?.ids]) index?.release();
  }

  /** Appends a record, and returns its sequence synchronously. The record is durable only when `stored()` resolves. */
  write({ topic, head, value }: ReceivedRecord, timing?: WriteTiming): number {
    if (this.#rejectionError !== undefined) throw this.#rejectionError;
    // A gap record (`missed`), which marks a period of missing events, is written even if the stream is full.
    if (head.missed === undefined && !this.hasCapacity() && !this.#mayExceedLimit(head)) this.checkCapacity();
    this.#generations?.begin();
    const sequence = this.log.append(
      { topic, headers: 'bytes' in head ? head.bytes : headToBytes(head), value },
      timing,
    );
    if (this.#hasIndex) this.#index({ topic, id: head.id, sequence });
    return sequence;
  }

  /** Appends a batch of records that come from another log. */
  writeBatch(batch: NewBatch): void {
    if (this.#rejectionError !== undefined) throw this.#rejectionError;
    this.#generations?.begin();
    const first = this.log.appendBatch(batch);
    if (!this.#hasIndex) return;
    if (batch.origin !== undefined) this.#watcher?.addOrigin(batch.origin);
    const { count, timeMs = 0 } = batch;
    const cursor = new RecordCursor();
    cursor.open({ ...batch, kind: 'records', first, next: first + count, life: this.log.life, timeMs });
    while (cursor.move()) {
      const head = readRecordHead(cursor.bytes, cursor.headersStart, cursor.valueStart);
      this.#index({ topic: cursor.topic, id: head?.id, sequence: cursor.sequence });
    }
  }

  /**
   * Sets the generations of the log, which give the records of each opening an id of their own. A generation begins
   * before its first record is written, and is stored before that record is confirmed.
   */
  setGenerations(generations: LogGenerations): void {
    this.#generations = generations;
  }

  watch(watcher: RecordWatcher | undefined): void {
    this.#watcher = watcher;
  }

  /** Throws `disk-full` if a stream with `whenFull: refuse` is at its limit. */
  checkCapacity(): void {
    if (this.hasCapacity()) return;
    const text = `stream ${this.name} has reached its limit: let its consumers catch up, or raise its retention`;
    throw (this.#limitError ??= new ClusterError('disk-full', text, { details: { reason: 'limit' } }));
  }

  hasCapacity(): boolean {
    if (this.#sizeLimits === undefined) return true;
    const { events = Infinity, bytes = Infinity } = this.#sizeLimits;
    const { first, next } = this.log;
    if (next - first >= events) return false;
    if (bytes === Infinity) return true;
    // Measuring a log walks its list of files, so cache the result. Unless the log is compacted, its size changes only
    // when `first` or `end` does.
    const { end } = this.#ownLog;
    if (this.#cachedSizeCheck?.end !== end || this.#cachedSizeCheck.first !== first || this.#cleaner !== undefined) {
      this.#cachedSizeCheck = { first, end, hasCapacity: this.log.bytes < bytes || this.log.bytesFrom(first) < bytes };
    }
    return this.#cachedSizeCheck.hasCapacity;
  }

  /**
   * The replay of a rule stores a dead letter again before it deletes the old one, so that must work in a full stream.
   * Twice the limit has room for all of them, and bounds a stream whose old letters are not deleted.
   */
  #mayExceedLimit(head: ReceivedRecord['head']): boolean {
    if (!this.name.endsWith('.dead')) return false;
    const decoded = 'bytes' in head ? readRecordHead(head.bytes, 0, head.bytes.length) : head;
    return decoded?.headers[replayedLetterHeader] !== undefined && streamFillOf(this.log, this.definition) < 2;
  }

  /** The local log. The indexes read it because they must include unconfirmed records. */
  get #ownLog(): Log {
    return this.replicated?.localLog ?? this.log;
  }

  get #hasIndex(): boolean {
    return (
      this.#watcher !== undefined ||
      this.#ids !== undefined ||
      this.#newestSequences !== undefined ||
      this.newestPerTopic !== undefined
    );
  }

  #index(record: IndexedRecord): void {
    this.#watcher?.ids.add(record);
    this.#ids?.add(record);
    this.#newestSequences?.add(record);
    this.newestPerTopic?.add(record);
    this.#cleaner?.added();
  }

  stored(timing?: WriteTiming): Promise<void> {
    const stored = this.log.stored(this.#durability, timing);
    // All records of one turn share the promise, so attach the handler only once.
    if (this.#hasIndex && stored !== this.#lastStored) {
      this.#lastStored = stored;
      stored.catch(() => this.#invalidateIndexes());
    }
    return this.#generations?.isPending === true
      ? Promise.all([stored, this.#generations.stored()]).then(() => undefined)
      : stored;
  }

  /**
   * Discards the indexes after a failed write, because they contain records that were not stored. They are rebuilt when
   * they are needed.
   */
  #invalidateIndexes(): void {
    this.#ids?.release();
    this.#newestSequences?.release();
    this.#ids = undefined;
    this.#newestSequences = undefined;
    this.newestPerTopic?.invalidate();
    void this.#cleaner?.check();
  }

  /**
   * Returns the promise that a record must wait for before it is written, if any. It rejects if an index cannot be
   * loaded.
   */
  #loadIndexesFor({ topic, head, expect }: ReceivedRecord): Promise<void> | undefined {
    // The index may have evicted the topic, which must then be looked up in the log. Request that before waiting, so
    // that all waiting records share one lookup.
    const needsLookUp = expect !== undefined && this.#newestSequences?.requestLookUp(topic, expect) === true;
    if (this.#loading !== undefined) return this.#loading;
    if (head.id !== undefined) {
      this.#ids ??= new RecentIds(this.#ownLog, this.indexOwner);
      if (!completeIndexes.has(this.#ids)) return this.#load(this.#ids);
    }
    if (expect !== undefined) {
      this.#newestSequences ??= new TopicHeads(this.#ownLog, this.indexOwner);
      if (!completeIndexes.has(this.#newestSequences)) return this.#load(this.#newestSequences);
      if (needsLookUp) return this.#load(this.#newestSequences, this.#newestSequences.lookUp());
    }
    return undefined;
  }

  /** Waits for an index to be read, and makes all appends wait meanwhile through `#loading`. */
  #load(index: StreamIndex, reading = index.ready): Promise<void> {
    // `refuse` has already released the other indexes, so one that is created later must not keep its heap budget.
    if (this.#rejectionError !== undefined) index.release();
    this.#loading = this.#awaitIndex(index, reading).finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  async #awaitIndex(index: StreamIndex, reading: Promise<void>): Promise<void> {
    try {
      await reading;
      completeIndexes.add(index);
    } catch (error) {
      index.release();
      // The next record retries.
      if (this.#ids === index) this.#ids = undefined;
      if (this.#newestSequences === index) this.#newestSequences = undefined;
      throw error;
    }
  }

  #checkExpect(topic: string, expect: number): void {
    const newest = this.#newestSequences?.get(topic) ?? 0;
    if (newest <= expect) return;
    const text = `stream ${this.name} has record ${newest} on ${topic}, newer than the expected ${expect}`;
    throw new ClusterError('conflict', text, { details: { newest } });
  }
}

/** Distinguishes a full stream from a full disk, which has the same error code. */
export function isAtLimit(error: unknown): boolean {
  return error instanceof ClusterError && error.code === 'disk-full' && readField(error.details, 'reason') === 'limit';
}

/** True if the disk is full, and has stored no part of the record. */
function isRefusedByFullDisk(result: AppendResult): boolean {
  if (!('error' in result)) return false;
  const { error } = result;
  return readField(error, 'code') === 'disk-full' && readField(error, 'ran') !== true && !isAtLimit(error);
}

/**
 * Encodes the metadata (head) of a record, and caches the last one. The result is valid until the next call. A head
 * MUST NOT change once it was encoded.
 */
function headToBytes(head: RecordHead): Uint8Array {
  if (head === lastHead.head) return lastHead.bytes;
  // If encoding throws, the cached bytes are invalid and must not be reused.
  lastHead.head = undefined;
  headWriter.reset();
  writeRecordHead(headWriter, head);
  lastHead.head = head;
  return (lastHead.bytes = headWriter.view());
}

function withReplicaCount({ sequence, repeated }: AppendReceipt, replicas: number): AppendReceipt {
  return { sequence, repeated, copies: replicas };
}

function toFailure(error: unknown): { readonly error: ClusterError } {
  return { error: ClusterError.from(error, 'disk-failed') };
}

/**
 * The buffer in which heads are encoded. All streams share it and `lastHead`, so that an idle stream uses little
 * memory.
 */
const headWriter = new ByteWriter();
const lastHead: { head?: RecordHead | undefined; bytes: Uint8Array } = { bytes: headWriter.view() };
/** The indexes that have finished their initial scan of the log. */
const completeIndexes = new WeakSet<StreamIndex>();

const durabilities: Readonly<Record<NonNullable<StreamDefinition['sync']>, Durability>> = {
  always: 'synced',
  interval: 'interval',
  never: 'written',
};
