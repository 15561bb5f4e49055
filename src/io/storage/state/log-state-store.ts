import { ByteWriter } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import type { Logger } from '../../../base/logger.ts';
import { RecordCursor } from '../machine/record-cursor.ts';
import type { SequenceRange } from '../machine/recovery.ts';
import { readChanges, writeChange } from '../machine/state-change.ts';
import type { LogBatch } from '../log.ts';
import type { SegmentLog } from '../segment-log.ts';
import type { StateChange, StateStore, StateTable } from '../state-store.ts';
import {
  type CorruptionRecord,
  encodeCorruptionRecord,
  isKnownGap,
  corruptionKey,
  internalTable,
  readCorruptionRecord,
} from './corruption-record.ts';
import { MemoryTable, recordBytes, type TableOwner } from './memory-table.ts';
import { GrowthLimiter } from './state-reserve.ts';
import { UnstoredChanges } from './unstored-changes.ts';
import { ValueMemory } from './value-memory.ts';

/**
 * Implements `StateStore`: all tables are in memory, and every change is appended to one log, which `open` replays.
 *
 * There are no snapshots. When the log is much larger than the live data, it is compacted incrementally: live values in
 * its oldest records are appended again, and those records are trimmed. So the log stays short, opening takes a bounded
 * time, and no change waits for a snapshot.
 *
 * Invariants:
 * - Memory has the latest state, even if the disk rejected a change. Keys whose records the log has dropped are
 *   rewritten before any later change, so the changes on disk keep their order.
 * - Each value knows the sequence of its latest record. A record is trimmed only after its live values are stored
 *   again.
 */
export class LogStateStore implements StateStore, TableOwner {
  /** Size limit for keys and values, which are all held in memory and read at each start. Tests lower it. */
  bytesMax = 0x4000_0000;
  usesReserve: StateStore['usesReserve'];
  readonly #log: SegmentLog;
  readonly #logger: Logger;
  /** The tables that have keys. */
  readonly #tables = new Map<string, MemoryTable>();
  /**
   * Weak references to all tables, so that `table` returns the same object each time. An empty table is freed once no
   * caller holds it. Otherwise the many tables of deleted rules would leak.
   */
  readonly #weakTables = new Map<string, WeakRef<MemoryTable>>();
  readonly #finalizer = new FinalizationRegistry<string>((name) => {
    if (this.#weakTables.get(name)?.deref() === undefined) this.#weakTables.delete(name);
  });
  /** Once the store has reached `bytesMax`, small tables may still grow a little. This decides by how much. */
  readonly #growthLimiter = new GrowthLimiter(this.#tables);
  readonly #valueMemory = new ValueMemory();
  readonly #encoder = new ByteWriter(1024);
  readonly #unstored = new UnstoredChanges();
  /** Approximate size that the live keys and values take in the log. */
  #liveBytes = 0;
  /** Bytes appended since the last check whether to compact. */
  #writtenBytes = 0;
  #compaction: Promise<void> | undefined;
  #loss: string | undefined;
  #isClosed = false;

  private constructor(log: SegmentLog, logger: Logger) {
    this.#log = log;
    this.#logger = logger;
  }

  /**
   * Replays the log into memory. The store owns the log from then on. `knownEnd` is a sequence that the log is known to
   * have reached.
   */
  static async open(log: SegmentLog, logger: Logger, knownEnd = 0): Promise<LogStateStore> {
    const store = new LogStateStore(log, logger);
    const reader = log.read(log.first);
    const gaps: SequenceRange[] = [];
    while (reader.position < log.end) gaps.push(...store.#replay(await reader.next(readBytes)));
    reader.close();
    const knownCorruption = store.#corruptionRecord;
    // A loss is new if the log is shorter than it once was, or has a gap that no earlier opening has recorded.
    const newLoss =
      log.next < knownEnd ? { first: log.next, next: knownEnd } : gaps.find((one) => !isKnownGap(knownCorruption, one));
    if (newLoss !== undefined) {
      store.#loss = `records ${newLoss.first} to ${newLoss.next - 1} of the state log cannot be read`;
    }
    if (newLoss !== undefined || log.loss !== undefined) await store.#recordCorruption(gaps);
    return store;
  }

  /**
   * Describes the records that were definitely missing when the store was opened this time. An incomplete last write
   * alone does not count.
   */
  get loss(): string | undefined {
    return this.#loss;
  }

  get size(): { readonly bytes: number; readonly bytesMax: number } {
    return { bytes: this.#liveBytes, bytesMax: this.bytesMax };
  }

  get damageId(): number | undefined {
    return this.#corruptionRecord?.id;
  }

  get #isFull(): boolean {
    return this.#liveBytes > this.bytesMax;
  }

  get #corruptionRecord(): CorruptionRecord | undefined {
    return readCorruptionRecord(this.#tables.get(internalTable)?.get(corruptionKey));
  }

  table(name: string): StateTable {
    return this.#tables.get(name) ?? this.#getOrCreateEmptyTable(name);
  }

  *tables(): Iterable<string> {
    for (const name of this.#tables.keys()) if (name !== internalTable) yield name;
  }

  write(changes: readonly StateChange[], limit: 'checked' | 'exempt' | 'reserve' = 'checked'): void {
    this.#beginChange();
    const growth = this.#isFull && limit === 'checked' ? this.#checkGrowth(changes) : 0;
    for (const { table, key, value } of changes) writeChange(this.#encoder, table, key, value);
    if (changes.length === 0) return;
    const sequence = this.#append(
      limit !== 'reserve' && changes.some(({ table, key, value }) => this.#needsFreeSpace(table, key, value))
        ? 'free'
        : 'reserve',
    );
    for (const { table, key, value } of changes) this.#apply(table, key, value, sequence);
    this.#growthLimiter.use(growth);
    this.#compactIfNeeded();
  }

  /** Puts or deletes one key on behalf of a table. */
  change(table: string, key: string, value: Uint8Array | undefined): void {
    if (this.#isFull) {
      this.write([value === undefined ? { table, key } : { table, key, value }]);
      return;
    }
    this.#beginChange();
    writeChange(this.#encoder, table, key, value);
    this.#apply(table, key, value, this.#append(this.#needsFreeSpace(table, key, value) ? 'free' : 'reserve'));
    this.#compactIfNeeded();
  }

  async stored(durability: 'written' | 'synced' = 'synced'): Promise<void> {
    this.#beginChange();
    await this.#log.stored(durability);
  }

  ready(): Promise<void> {
    return this.#log.ready();
  }

  /** Whether these records were already missing when the store was opened. */
  hasLost(range: SequenceRange): boolean {
    return isKnownGap(this.#corruptionRecord, range);
  }

  /** Writes all values from memory to new files and deletes the old files, along with any corruption in them. */
  async rewrite(): Promise<void> {
    await this.stored();
    this.#log.endFile();
    const { next } = this.#log;
    // A no-op change that creates the new file even if the store has no values.
    this.change(internalTable, '', undefined);
    await this.#rewriteValuesBefore(next, 'free');
    await this.stored();
    this.#log.trim(next);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#compaction;
    await this.#log.close();
  }

  /**
   * Runs before each change. Rewrites the changes that the log dropped after a disk error, so that the changes on disk
   * keep their order.
   */
  #beginChange(): void {
    if (this.#isClosed) throw new ClusterError('stopped', 'the state store is closed');
    if (!this.#isFull) this.#growthLimiter.reset();
    this.#encoder.reset();
    const lost = this.#unstored.takeLost(this.#log.next, this.#log.end);
    if (lost.length === 0) return;
    // Write the latest value of each key in a single record, because a crash must not split changes that were atomic.
    for (const { table, key } of lost) writeChange(this.#encoder, table, key, this.#tables.get(table)?.get(key));
    try {
      const sequence = this.#append('reserve');
      for (const { table, key } of lost) this.#reassignToRecord(table, key, sequence);
    } catch (error) {
      this.#unstored.putBack(lost);
      throw error;
    }
    this.#encoder.reset();
  }

  /** Returns the bytes that the changes add to a full store. Throws `too-large`. */
  #checkGrowth(changes: readonly StateChange[]): number {
    const growth = this.#growthLimiter.findGrowth(changes, this.bytesMax);
    if (growth !== undefined) return growth;
    const text = `the state store is full: it holds ${this.#liveBytes} bytes, and its limit is ${this.bytesMax}; delete stored data, or add nodes`;
    throw new ClusterError('too-large', text);
  }

  /**
   * Whether a change must be rejected when the disk is nearly full. The last part of the disk is a reserve for changes
   * that free space: deletions, and the values that `usesReserve` selects.
   */
  #needsFreeSpace(table: string, key: string, value: Uint8Array | undefined): boolean {
    return value !== undefined && !(this.#log.isDiskFull && this.usesReserve?.(table, key) === true);
  }

  /**
   * Appends the encoded changes as one record, and returns its sequence. With `'free'`, the append is rejected when the
   * disk is nearly full. With `'reserve'`, it may use the reserve of disk space.
   */
  #append(space: 'free' | 'reserve'): number {
    this.#writtenBytes += this.#encoder.length;
    const record = { topic: '', value: this.#encoder.view() };
    return space === 'free' ? this.#log.append(record, 'tick') : this.#log.appendToReserve(record, 'tick');
  }

  /** Applies a change to memory, and remembers it until the log has stored the record with this sequence. */
  #apply(name: string, key: string, value: Uint8Array | undefined, sequence: number): void {
    this.#set(name, key, value, sequence);
    this.#unstored.add(name, key, sequence);
  }

  #set(name: string, key: string, value: Uint8Array | undefined, sequence: number): void {
    const table = this.#tables.get(name) ?? this.#getOrCreateEmptyTable(name);
    const { values } = table;
    const old = values.get(key);
    const growth = recordBytes(name, key, value?.length) - recordBytes(name, key, old?.length);
    if (old !== undefined) this.#valueMemory.release(old);
    if (value === undefined) values.delete(key);
    else values.set(key, this.#valueMemory.store(value, sequence));
    if (values.size === 0) this.#tables.delete(name);
    else if (values.size === 1) this.#tables.set(name, table);
    table.bytes += growth;
    this.#liveBytes += growth;
  }

  /** Records that the value of a key is now in the record with this sequence. */
  #reassignToRecord(name: string, key: string, sequence: number): void {
    const value = this.#tables.get(name)?.get(key);
    this.#apply(name, key, value, sequence);
  }

  #getOrCreateEmptyTable(name: string): MemoryTable {
    const existing = this.#weakTables.get(name)?.deref();
    if (existing !== undefined) return existing;
    const table = new MemoryTable(name, this);
    this.#weakTables.set(name, new WeakRef(table));
    this.#finalizer.register(table, name);
    return table;
  }

  /** Applies batches to memory, and returns the ranges that are corrupt or malformed. */
  #replay(batches: readonly LogBatch[]): readonly SequenceRange[] {
    const gaps: SequenceRange[] = batches.filter((batch) => batch.kind === 'gap' && batch.reason === 'damaged');
    eachRecord(batches, (sequence, bytes) => {
      if (!readChanges(bytes, (table, key, value) => this.#set(table, key, value, sequence))) {
        this.#logger.error('a record of the state log is malformed', { sequence });
        gaps.push({ first: sequence, next: sequence + 1 });
      }
    });
    return gaps;
  }

  /**
   * Stores which ranges of the log are corrupt, under a key of the internal table. The value is set only in memory,
   * with the sequence that the log will assign next. It thus looks like a change that the log has dropped, and
   * `#beginChange` writes it before any later change, even if the first attempt here fails.
   */
  async #recordCorruption(gaps: readonly SequenceRange[]): Promise<void> {
    // The id, which users see as `damageId`, must change with each new corruption. A counter would not do: the
    // corruption may have destroyed its previous value, and it could equal an id of another node in replicated data. So
    // the id is a hash of the log's random id and its generation, which grows with each opening.
    const id = 1 + hashText(`${this.#log.id} ${this.#log.life}`);
    this.#apply(internalTable, corruptionKey, encodeCorruptionRecord({ id, gaps }), this.#log.next);
    try {
      await this.stored();
    } catch (cause) {
      this.#logger.error('the corruption of the state log could not be noted yet', { cause });
    }
  }

  /** Starts a compaction if the log is too large. Checks only once per `compactionCheckBytes` of writes. */
  #compactIfNeeded(): void {
    if (this.#writtenBytes < compactionCheckBytes || this.#compaction !== undefined) return;
    this.#writtenBytes = 0;
    if (this.#isCompact()) return;
    this.#compaction = this.#compact();
  }

  #isCompact(): boolean {
    return this.#log.bytes <= 2 * this.#liveBytes + slackBytes;
  }

  async #compact(): Promise<void> {
    try {
      while (!this.#isClosed && !this.#isCompact()) await this.#compactOldest();
    } catch (cause) {
      // The next check retries. Nothing is lost, because records are trimmed only after their values are stored again.
      this.#logger.error('the state log could not be cleaned', { cause });
    } finally {
      this.#compaction = undefined;
    }
  }

  /** Appends the live values of the oldest records again, and trims those records once the copies are stored. */
  async #compactOldest(): Promise<void> {
    await this.#log.ready();
    const reader = this.#log.read(this.#log.first);
    const batches = await reader.next(readBytes);
    reader.close();
    const { position } = reader;
    this.#beginChange();
    eachRecord(batches, (sequence, bytes) => {
      readChanges(bytes, (table, key) => {
        // The value is live if this record is still the latest one for its key.
        if (this.#tables.get(table)?.values.get(key)?.sequence === sequence) this.#writeAgain(table, key, 'reserve');
      });
    });
    // The keys of a corrupt record are unknown, so scan all keys.
    if (batches.some(({ kind }) => kind === 'gap')) await this.#rewriteValuesBefore(position, 'reserve');
    await this.#log.stored();
    this.#log.trim(position);
  }

  /** Rewrites every value whose record is before `next`. This scans all keys. */
  async #rewriteValuesBefore(next: number, space: 'free' | 'reserve'): Promise<void> {
    let bytes = 0;
    for (const [table, { values }] of this.#tables) {
      for (const [key, { sequence, length }] of values) {
        if (sequence >= next) continue;
        this.#beginChange();
        this.#writeAgain(table, key, space);
        bytes += recordBytes(table, key, length);
        // After every `readBytes`, wait for the disk, so that the log is not overloaded.
        if (bytes < readBytes) continue;
        bytes = 0;
        await this.stored();
        await this.ready();
      }
    }
  }

  #writeAgain(table: string, key: string, space: 'free' | 'reserve'): void {
    this.#encoder.reset();
    writeChange(this.#encoder, table, key, this.#tables.get(table)?.get(key));
    this.#reassignToRecord(table, key, this.#append(space));
  }
}

function eachRecord(batches: readonly LogBatch[], onRecord: (sequence: number, bytes: Uint8Array) => void): void {
  const cursor = new RecordCursor();
  for (const batch of batches) {
    if (batch.kind === 'gap') continue;
    cursor.open(batch);
    while (cursor.move()) onRecord(cursor.sequence, cursor.value);
  }
}

const readBytes = 0x4_0000;
const compactionCheckBytes = 0x1_0000;

/** Segment size of the state log. The last segment can never be deleted. */
export const stateFileBytes = 0x40_0000;

/** Slack by which the log may exceed twice its live size before it is compacted. */
const slackBytes: number = 4 * stateFileBytes;
