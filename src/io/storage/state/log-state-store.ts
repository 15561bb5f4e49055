import { ByteWriter } from '../../../base/bytes.js';
import { ClusterError } from '../../../base/errors.js';
import { hashText } from '../../../base/hash.js';
import type { Logger } from '../../../base/logger.js';
import { RecordCursor } from '../machine/record-cursor.js';
import type { SequenceRange } from '../machine/recovery.js';
import { readChanges, writeChange } from '../machine/state-change.js';
import type { LogBatch } from '../log.js';
import type { SegmentLog } from '../segment-log.js';
import type { StateChange, StateStore, StateTable } from '../state-store.js';
import { type DamageNote, encodeDamageNote, isNoted, noteKey, noteTable, readDamageNote } from './damage-note.js';
import { MemoryTable, recordBytes, type TableOwner } from './memory-table.js';
import { StateReserve } from './state-reserve.js';
import { UnstoredChanges } from './unstored-changes.js';
import { ValueMemory } from './value-memory.js';

/**
 * Key-value state in memory and on a log.
 *
 * There are no snapshots to write in one go. When the log is much longer than what it holds, values at its old end that are still in use are written
 * again at its new end, and the old end is deleted. So the log stays short, opening it takes a bounded time, and no change waits for a snapshot.
 */
export class LogStateStore implements StateStore, TableOwner {
  /** The limit of keys and values. All of them are in memory, and are read at each start. Tests lower it. */
  bytesMax = 0x4000_0000;
  usesReserve: StateStore['usesReserve'];
  readonly #log: SegmentLog;
  readonly #logger: Logger;
  /** The tables that have keys. */
  readonly #tables = new Map<string, MemoryTable>();
  /** All tables. An empty one lives only while a caller holds it, because each deleted rule leaves one for each of its slots. */
  readonly #weakTables = new Map<string, WeakRef<MemoryTable>>();
  readonly #finalizer = new FinalizationRegistry<string>((name) => {
    if (this.#weakTables.get(name)?.deref() === undefined) this.#weakTables.delete(name);
  });
  readonly #reserve = new StateReserve(this.#tables);
  readonly #memory = new ValueMemory();
  readonly #writer = new ByteWriter(1024);
  readonly #unstored = new UnstoredChanges();
  /** What the keys and values in use take in the log. */
  #liveBytes = 0;
  #writtenBytes = 0;
  #cleaning: Promise<void> | undefined;
  #loss: string | undefined;
  #isClosed = false;

  private constructor(log: SegmentLog, logger: Logger) {
    this.#log = log;
    this.#logger = logger;
  }

  /** Reads the log into memory. The store owns the log from now on. `reached`: a sequence that the log is known to have reached. */
  static async open(log: SegmentLog, logger: Logger, reached = 0): Promise<LogStateStore> {
    const store = new LogStateStore(log, logger);
    const reader = log.read(log.first);
    const gaps: SequenceRange[] = [];
    while (reader.position < log.end) gaps.push(...store.#replay(await reader.next(readBytes)));
    reader.close();
    const note = store.#note;
    const gap = log.next < reached ? { first: log.next, next: reached } : gaps.find((one) => !isNoted(note, one));
    if (gap !== undefined) store.#loss = `records ${gap.first} to ${gap.next - 1} of the state log cannot be read`;
    if (gap !== undefined || log.loss !== undefined) await store.#noteDamage(gaps);
    return store;
  }

  /** What this opening has found to be missing for certain. An incomplete end alone proves nothing. */
  get loss(): string | undefined {
    return this.#loss;
  }

  get size(): { readonly bytes: number; readonly bytesMax: number } {
    return { bytes: this.#liveBytes, bytesMax: this.bytesMax };
  }

  get damageId(): number | undefined {
    return this.#note?.id;
  }

  get #isFull(): boolean {
    return this.#liveBytes > this.bytesMax;
  }

  get #note(): DamageNote | undefined {
    return readDamageNote(this.#tables.get(noteTable)?.get(noteKey));
  }

  table(name: string): StateTable {
    return this.#tables.get(name) ?? this.#emptyTable(name);
  }

  *tables(): Iterable<string> {
    for (const name of this.#tables.keys()) if (name !== noteTable) yield name;
  }

  write(changes: readonly StateChange[], limit: 'checked' | 'exempt' | 'reserve' = 'checked'): void {
    this.#prepare();
    const growth = this.#isFull && limit === 'checked' ? this.#checkGrowth(changes) : 0;
    for (const { table, key, value } of changes) writeChange(this.#writer, table, key, value);
    if (changes.length === 0) return;
    const sequence = this.#append(
      limit !== 'reserve' && changes.some(({ table, key, value }) => this.#needsSpace(table, key, value))
        ? 'free'
        : 'reserve',
    );
    for (const { table, key, value } of changes) this.#apply(table, key, value, sequence);
    this.#reserve.use(growth);
    this.#clean();
  }

  /** One change of a table. */
  change(table: string, key: string, value: Uint8Array | undefined): void {
    if (this.#isFull) return this.write([value === undefined ? { table, key } : { table, key, value }]);
    this.#prepare();
    writeChange(this.#writer, table, key, value);
    this.#apply(table, key, value, this.#append(this.#needsSpace(table, key, value) ? 'free' : 'reserve'));
    this.#clean();
  }

  async stored(durability: 'written' | 'synced' = 'synced'): Promise<void> {
    this.#prepare();
    await this.#log.stored(durability);
  }

  ready(): Promise<void> {
    return this.#log.ready();
  }

  /** True if these records were missing already when the store was opened. */
  hasLost(range: SequenceRange): boolean {
    return isNoted(this.#note, range);
  }

  /** Writes all values from memory to new files, and deletes the old files. No damage in them matters afterwards. */
  async rewrite(): Promise<void> {
    await this.stored();
    this.#log.endFile();
    const { next } = this.#log;
    // This changes nothing, but begins the new file also in a store without values.
    this.change(noteTable, '', undefined);
    await this.#moveBefore(next, 'free');
    await this.stored();
    this.#log.trim(next);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#cleaning;
    await this.#log.close();
  }

  /** Before each change: writes what the log gave up when the disk was full or failed, so that the changes on the disk keep their order. */
  #prepare(): void {
    if (this.#isClosed) throw new ClusterError('stopped', 'the state store is closed');
    if (!this.#isFull) this.#reserve.reset();
    this.#writer.reset();
    const lost = this.#unstored.takeLost(this.#log.next, this.#log.end);
    if (lost.length === 0) return;
    // The newest value of each key: all of them in one record, as a crash must not separate what was written together.
    for (const { table, key } of lost) writeChange(this.#writer, table, key, this.#tables.get(table)?.get(key));
    try {
      const sequence = this.#append('reserve');
      for (const { table, key } of lost) this.#move(table, key, sequence);
    } catch (error) {
      this.#unstored.putBack(lost);
      throw error;
    }
    this.#writer.reset();
  }

  /** Returns the bytes that the changes add to a full store. Throws `too-large`. */
  #checkGrowth(changes: readonly StateChange[]): number {
    const growth = this.#reserve.findGrowth(changes, this.bytesMax);
    if (growth !== undefined) return growth;
    const text = `the state store is full: it holds ${this.#liveBytes} bytes, and its limit is ${this.bytesMax}; delete stored data, or add nodes`;
    throw new ClusterError('too-large', text);
  }

  /** Only new values need free space. Otherwise nothing could be deleted from a disk that is nearly full. */
  #needsSpace(table: string, key: string, value: Uint8Array | undefined): boolean {
    return value !== undefined && !(this.#log.isDiskFull && this.usesReserve?.(table, key) === true);
  }

  #append(space: 'free' | 'reserve'): number {
    this.#writtenBytes += this.#writer.length;
    const record = { topic: '', value: this.#writer.view() };
    return space === 'free' ? this.#log.append(record, 'tick') : this.#log.appendToReserve(record, 'tick');
  }

  #apply(name: string, key: string, value: Uint8Array | undefined, sequence: number): void {
    this.#set(name, key, value, sequence);
    this.#unstored.add(name, key, sequence);
  }

  #set(name: string, key: string, value: Uint8Array | undefined, sequence: number): void {
    const table = this.#tables.get(name) ?? this.#emptyTable(name);
    const { values } = table;
    const old = values.get(key);
    const growth = recordBytes(name, key, value?.length) - recordBytes(name, key, old?.length);
    if (old !== undefined) this.#memory.release(old);
    if (value === undefined) values.delete(key);
    else values.set(key, this.#memory.store(value, sequence));
    if (values.size === 0) this.#tables.delete(name);
    else if (values.size === 1) this.#tables.set(name, table);
    table.bytes += growth;
    this.#liveBytes += growth;
  }

  /** The value of a key is in another record now. */
  #move(name: string, key: string, sequence: number): void {
    const value = this.#tables.get(name)?.get(key);
    this.#apply(name, key, value, sequence);
  }

  #emptyTable(name: string): MemoryTable {
    const held = this.#weakTables.get(name)?.deref();
    if (held !== undefined) return held;
    const table = new MemoryTable(name, this);
    this.#weakTables.set(name, new WeakRef(table));
    this.#finalizer.register(table, name);
    return table;
  }

  /** Returns the records that cannot be read. */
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

  /** The note counts as a change that the log gave up, so no later change reaches the disk without it. */
  async #noteDamage(gaps: readonly SequenceRange[]): Promise<void> {
    // No counter, because the damage may have hit the last note, and other nodes send rows with their own ids.
    const id = 1 + hashText(`${this.#log.id} ${this.#log.life}`);
    this.#apply(noteTable, noteKey, encodeDamageNote({ id, gaps }), this.#log.next);
    try {
      await this.stored();
    } catch (cause) {
      this.#logger.error('the damage of the state log could not be noted yet', { cause });
    }
  }

  /** Begins to clean the log when it has grown enough since the last look. */
  #clean(): void {
    if (this.#writtenBytes < lookEveryBytes || this.#cleaning !== undefined) return;
    this.#writtenBytes = 0;
    if (this.#isShort()) return;
    this.#cleaning = this.#cleanAll();
  }

  #isShort(): boolean {
    return this.#log.bytes <= 2 * this.#liveBytes + spareBytes;
  }

  async #cleanAll(): Promise<void> {
    try {
      while (!this.#isClosed && !this.#isShort()) await this.#cleanSome();
    } catch (cause) {
      // The next look retries. Nothing was deleted that is not stored elsewhere.
      this.#logger.error('the state log could not be cleaned', { cause });
    } finally {
      this.#cleaning = undefined;
    }
  }

  /** Writes what is still in use at the old end of the log once more, and deletes the old end when that is safe. */
  async #cleanSome(): Promise<void> {
    await this.#log.ready();
    const reader = this.#log.read(this.#log.first);
    const batches = await reader.next(readBytes);
    reader.close();
    const { position } = reader;
    this.#prepare();
    eachRecord(batches, (sequence, bytes) => {
      readChanges(bytes, (table, key) => {
        if (this.#tables.get(table)?.values.get(key)?.sequence === sequence) this.#writeAgain(table, key, 'reserve');
      });
    });
    // A damaged record does not say which keys it had.
    if (batches.some(({ kind }) => kind === 'gap')) await this.#moveBefore(position, 'reserve');
    await this.#log.stored();
    this.#log.trim(position);
  }

  /** Writes each value again whose record is older than `next`. It walks through all keys. */
  async #moveBefore(next: number, space: 'free' | 'reserve'): Promise<void> {
    let bytes = 0;
    for (const [table, { values }] of this.#tables) {
      for (const [key, { sequence, length }] of values) {
        if (sequence >= next) continue;
        this.#prepare();
        this.#writeAgain(table, key, space);
        bytes += recordBytes(table, key, length);
        if (bytes < readBytes) continue;
        bytes = 0;
        await this.stored();
        await this.ready();
      }
    }
  }

  #writeAgain(table: string, key: string, space: 'free' | 'reserve'): void {
    this.#writer.reset();
    writeChange(this.#writer, table, key, this.#tables.get(table)?.get(key));
    this.#move(table, key, this.#append(space));
  }
}

function eachRecord(batches: readonly LogBatch[], take: (sequence: number, bytes: Uint8Array) => void): void {
  const cursor = new RecordCursor();
  for (const batch of batches) {
    if (batch.kind === 'gap') continue;
    cursor.open(batch);
    while (cursor.move()) take(cursor.sequence, cursor.value);
  }
}

const readBytes = 0x4_0000;
const lookEveryBytes = 0x1_0000;

/** Files of the state log; the last one can never be deleted. */
export const stateFileBytes = 0x40_0000;

/** How much longer than twice its content the log may be. */
const spareBytes: number = 4 * stateFileBytes;
