import { ByteWriter } from '../../base/bytes.js';
import { begun, ClusterError, readField } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { RecordCursor } from '../../io/storage/machine/record-cursor.js';
import type { ReceivedRecord } from './machine/packed-records.js';
import { readRecordHead, type RecordHead, writeRecordHead } from './machine/record-head.js';
import type { BatchOrigin, Durability, Log, NewBatch, WriteTiming } from '../../io/storage/log.js';
import type { AppendReceipt, StreamDefinition, StreamRetention } from './api.js';
import { retentionOf } from './definition.js';
import { syncOf } from './keeping.js';
import type { LogLives } from './lives/log-lives.js';
import type { CopiedStorage } from './stream-context.js';
import type { AppendResult } from './stream-host.js';
import { NewestPerTopic } from './reading/newest-per-topic.js';
import { TopicHeads } from './reading/topic-heads.js';
import type { IndexCapacity } from './capacity/index-capacity.js';
import type { IndexPlace } from './capacity/index-table.js';
import { type IndexedRecord, RecentIds, type StreamIndex } from './stream-index.js';
import { TopicCleaner } from './topic-cleaner.js';

/** Learns the identities of new records. */
export interface RecordWatcher {
  readonly ids: StreamIndex;
  addOrigin(origin: BatchOrigin): void;
}

/** What all leaders and followers of a node share. */
export interface LeaderParts {
  readonly logger: Logger;
  readonly capacity?: IndexCapacity;
}

/** The records of one stream, on the node that keeps them. */
export class StreamLeader {
  readonly name: string;
  readonly definition: StreamDefinition;
  readonly log: Log;
  readonly #durability: Durability;
  /** Only for a stream that refuses records at its limits. */
  readonly #refusingAt: Partial<StreamRetention> | undefined;
  /** Set for a replicated stream. */
  readonly copied: CopiedStorage | undefined;
  readonly #capacity: IndexCapacity | undefined;
  #watcher: RecordWatcher | undefined;
  #lives: LogLives | undefined;
  /** Both exist from their first use on, and answer once they are complete. */
  #ids: RecentIds | undefined;
  #heads: TopicHeads | undefined;
  /** For streams that keep only the newest records of each topic. */
  readonly newest: NewestPerTopic | undefined;
  readonly #cleaner: TopicCleaner | undefined;
  #refusal: ClusterError | undefined;
  /** Made once, because thousands of reports meet it at a time, and its stack would be most of their work. */
  #atLimit: ClusterError | undefined;
  #measured: { readonly first: number; readonly end: number; readonly hasCapacity: boolean } | undefined;
  #lastStored: Promise<void> | undefined;
  /** Set while an index is read: records wait for it, so that they keep their order. */
  #loading: Promise<void> | undefined;

  constructor(
    name: string,
    definition: StreamDefinition,
    storage: Log | CopiedStorage,
    { logger, capacity }: LeaderParts,
  ) {
    const log = 'ownLog' in storage ? storage.log : storage;
    this.copied = 'ownLog' in storage ? storage : undefined;
    this.name = name;
    this.definition = definition;
    this.log = log;
    this.#capacity = capacity;
    const perTopic = definition.retention?.eventsPerTopic;
    if (perTopic !== undefined) {
      this.newest = new NewestPerTopic(this.#ownLog, perTopic, this.indexPlace);
      this.#cleaner = new TopicCleaner(name, log, this.newest, logger);
    }
    this.#durability = durabilities[syncOf(definition)];
    const refuses = definition.whenFull === 'refuse' && definition.retention !== undefined;
    this.#refusingAt = refuses ? retentionOf(definition) : undefined;
  }

  get indexPlace(): IndexPlace {
    return { stream: this.name, capacity: this.#capacity };
  }

  /** Stores a record; see `EventStream.append`. */
  async append(record: ReceivedRecord): Promise<AppendReceipt> {
    const { head, expect } = record;
    for (let loading = this.#prepare(record); loading !== undefined; loading = this.#prepare(record)) {
      try {
        await loading;
      } catch (error) {
        // A record that needs no index only waits for its turn.
        if (head.id !== undefined || expect !== undefined) throw error;
      }
    }
    const receipt = this.#place(record);
    try {
      await this.stored();
    } catch (error) {
      // A write that failed may have reached the disk in part, with this record.
      throw begun(ClusterError.from(error, 'disk-failed'));
    }
    return this.copied === undefined ? receipt : withCopies(receipt, this.copied.copies());
  }

  /** Like `append` for each record, but all of them wait for one promise. */
  async appendAll(records: readonly ReceivedRecord[]): Promise<readonly AppendResult[]> {
    // One record can make the index forget the topic that the next one expects.
    if (records.some((record) => record.expect !== undefined || this.#prepare(record) !== undefined)) {
      return Promise.all(records.map((record) => this.append(record).catch(toFailure)));
    }
    const results = records.map((record) => {
      try {
        return this.#place(record);
      } catch (error) {
        return toFailure(error);
      }
    });
    if (results.every((result) => 'error' in result)) return results;
    try {
      await this.stored();
    } catch (error) {
      const failure = { error: begun(ClusterError.from(error, 'disk-failed')) };
      return results.map((result) => ('error' in result ? result : failure));
    }
    const copies = this.copied?.copies();
    return copies === undefined
      ? results
      : results.map((result) => ('error' in result ? result : withCopies(result, copies)));
  }

  /** Writes a record, unless the stream has its id. The receipt holds when `stored()` resolves. */
  #place(record: ReceivedRecord): AppendReceipt {
    const { topic, head, expect } = record;
    const sequence = head.id === undefined ? undefined : this.#ids?.find(head.id);
    if (sequence !== undefined) return { sequence, repeated: true };
    if (expect !== undefined) this.#checkNewest(topic, expect);
    return { sequence: this.write(record), repeated: false };
  }

  /** Reads what the stream must know of its records before it is used, and deletes what it need not keep. */
  async open(): Promise<void> {
    await this.newest?.load();
    void this.#cleaner?.look();
  }

  /** Opens, and then runs the rest of a start. If either fails, the indexes give their capacity back. */
  async openFor<Result>(start: () => Promise<Result>): Promise<Result> {
    try {
      await this.open();
      return await start();
    } catch (error) {
      this.release();
      throw error;
    }
  }

  /** Takes no more records; `error` says why. */
  refuse(error: ClusterError): void {
    this.#refusal = error;
    this.release();
  }

  /** Gives the capacity of the indexes back. */
  release(): void {
    for (const index of [this.#ids, this.#heads, this.newest, this.#watcher?.ids]) index?.release();
  }

  /** Stores a record and returns its sequence at once. It is stored for sure when `stored()` resolves. */
  write({ topic, head, value }: ReceivedRecord, timing?: WriteTiming): number {
    if (this.#refusal !== undefined) throw this.#refusal;
    if (head.missed === undefined) this.checkCapacity();
    this.#lives?.begin();
    const sequence = this.log.append(
      { topic, headers: 'bytes' in head ? head.bytes : headToBytes(head), value },
      timing,
    );
    if (this.#hasIndex) this.#index({ topic, id: head.id, sequence });
    return sequence;
  }

  /** Stores records that another log had first. */
  writeBatch(batch: NewBatch): void {
    if (this.#refusal !== undefined) throw this.#refusal;
    this.#lives?.begin();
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

  /** No record is taken or confirmed before its life. */
  useLives(lives: LogLives): void {
    this.#lives = lives;
  }

  watch(watcher: RecordWatcher | undefined): void {
    this.#watcher = watcher;
  }

  /** Throws `disk-full` for a stream that refuses records at its limit. */
  checkCapacity(): void {
    if (this.hasCapacity()) return;
    const text = `stream ${this.name} has reached its limit: let its consumers catch up, or raise its retention`;
    throw (this.#atLimit ??= new ClusterError('disk-full', text, { details: { reason: 'limit' } }));
  }

  hasCapacity(): boolean {
    if (this.#refusingAt === undefined) return true;
    const { events = Infinity, bytes = Infinity } = this.#refusingAt;
    const { first, next } = this.log;
    if (next - first >= events) return false;
    if (bytes === Infinity) return true;
    // To measure a log reads the list of its files. Unless it is cleaned, its size changes only with its ends.
    const { end } = this.#ownLog;
    if (this.#measured?.end !== end || this.#measured.first !== first || this.#cleaner !== undefined) {
      this.#measured = { first, end, hasCapacity: this.log.bytes < bytes || this.log.bytesFrom(first) < bytes };
    }
    return this.#measured.hasCapacity;
  }

  /** Indexes know unconfirmed records too. */
  get #ownLog(): Log {
    return this.copied?.ownLog ?? this.log;
  }

  get #hasIndex(): boolean {
    return (
      this.#watcher !== undefined || this.#ids !== undefined || this.#heads !== undefined || this.newest !== undefined
    );
  }

  #index(record: IndexedRecord): void {
    this.#watcher?.ids.add(record);
    this.#ids?.add(record);
    this.#heads?.add(record);
    this.newest?.add(record);
    this.#cleaner?.added();
  }

  stored(timing?: WriteTiming): Promise<void> {
    const stored = this.log.stored(this.#durability, timing);
    // All records of one turn share the promise.
    if (this.#hasIndex && stored !== this.#lastStored) {
      this.#lastStored = stored;
      stored.catch(() => this.#doubtIndexes());
    }
    return this.#lives?.isPending === true ? Promise.all([stored, this.#lives.stored()]).then(() => undefined) : stored;
  }

  /** The indexes know records that are not there. They are read again when they are needed. */
  #doubtIndexes(): void {
    this.#ids?.release();
    this.#heads?.release();
    this.#ids = undefined;
    this.#heads = undefined;
    this.newest?.doubt();
    void this.#cleaner?.look();
  }

  /** Returns what a record must wait for; it rejects if an index cannot be read. */
  #prepare({ topic, head, expect }: ReceivedRecord): Promise<void> | undefined {
    // First, so that all waiting records share one look-up.
    const isForgotten = expect !== undefined && this.#heads?.ask(topic, expect) === true;
    if (this.#loading !== undefined) return this.#loading;
    if (head.id !== undefined) {
      this.#ids ??= new RecentIds(this.#ownLog, this.indexPlace);
      if (!completeIndexes.has(this.#ids)) return this.#load(this.#ids);
    }
    if (expect !== undefined) {
      this.#heads ??= new TopicHeads(this.#ownLog, this.indexPlace);
      if (!completeIndexes.has(this.#heads)) return this.#load(this.#heads);
      if (isForgotten) return this.#load(this.#heads, this.#heads.lookUp());
    }
    return undefined;
  }

  #load(index: StreamIndex, reading = index.ready): Promise<void> {
    if (this.#refusal !== undefined) index.release();
    this.#loading = this.#read(index, reading).finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  async #read(index: StreamIndex, reading: Promise<void>): Promise<void> {
    try {
      await reading;
      completeIndexes.add(index);
    } catch (error) {
      index.release();
      // The next record retries.
      if (this.#ids === index) this.#ids = undefined;
      if (this.#heads === index) this.#heads = undefined;
      throw error;
    }
  }

  #checkNewest(topic: string, expect: number): void {
    const newest = this.#heads?.get(topic) ?? 0;
    if (newest <= expect) return;
    const text = `stream ${this.name} has record ${newest} on ${topic}, newer than the expected ${expect}`;
    throw new ClusterError('conflict', text, { details: { newest } });
  }
}

/** Tells a full stream from a full disk, which has the same code. A leader of an earlier release does not say which it is. */
export function isAtLimit(error: unknown): boolean {
  return error instanceof ClusterError && error.code === 'disk-full' && readField(error.details, 'reason') === 'limit';
}

/** The result is valid until the next call. A head MUST NOT change once it was written. */
function headToBytes(head: RecordHead): Uint8Array {
  if (head === lastHead.head) return lastHead.bytes;
  // If writing throws, the remembered bytes are spoiled and must not be used again.
  lastHead.head = undefined;
  headWriter.reset();
  writeRecordHead(headWriter, head);
  lastHead.head = head;
  return (lastHead.bytes = headWriter.view());
}

function withCopies({ sequence, repeated }: AppendReceipt, copies: number): AppendReceipt {
  return { sequence, repeated, copies };
}

function toFailure(error: unknown): { readonly error: ClusterError } {
  return { error: ClusterError.from(error, 'disk-failed') };
}

/** All streams share these, so that an idle one stays small. */
const headWriter = new ByteWriter();
const lastHead: { head?: RecordHead | undefined; bytes: Uint8Array } = { bytes: headWriter.view() };
const completeIndexes = new WeakSet<StreamIndex>();

const durabilities: Readonly<Record<NonNullable<StreamDefinition['sync']>, Durability>> = {
  always: 'synced',
  interval: 'interval',
  never: 'written',
};
