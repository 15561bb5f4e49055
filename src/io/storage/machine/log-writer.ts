import { invariant, must } from '../../../base/assert.js';
import { ClusterError, type ErrorCode } from '../../../base/errors.js';
import { lagMsMax } from '../../../base/time/clock-check.js';
import type { Durability, LogRecord, NewBatch } from '../log.js';
import { batchHeaderBytes, type Checksum } from './layout.js';
import { PendingBatch } from './pending-batch.js';
import { recordBytesAtMost } from './record-writer.js';
import { SyncPlan } from './sync-plan.js';
import type { TargetPool } from './target-pool.js';
import { WriterSegment } from './writer-segment.js';

/** What the writer asks of its driver. Answers come by `wrote`, `writeFailed`, `synced`, `syncFailed`, never inside the call. */
export interface WriterEffects {
  /** Writes the parts at a place of the segment's file. The first write of a new segment begins with its header and creates the file. */
  write(segment: WriterSegment, at: number, parts: readonly Uint8Array[]): void;
  /** Makes what was written to the segment survive a power failure; for a new file its name too. */
  sync(segment: WriterSegment): void;
  /** The writer will not use this segment again; called once for each. */
  leave(segment: WriterSegment): void;
  /** `storedNext`, `writtenNext` or `syncedNext` may have grown. */
  advanced(): void;
  /** The records from this sequence on could not be stored and were given up. */
  gaveUp(from: number, fault: DiskFault): void;
  /** These records were acknowledged as `written` or `interval`, and their sync failed: they may not survive a power failure. */
  doubted(from: number, next: number): void;
}

/** Why the disk did not do what it was asked. */
export type DiskFault = Extract<ErrorCode, 'disk-full' | 'disk-failed'>;

/** How a writer begins: what recovery found, and the log's options. */
export interface WriterStart {
  readonly id: string;
  readonly next: number;
  /** A life that no record of this log has. */
  readonly life: number;
  readonly term: number;
  readonly timeMs: number;
  /** The file to go on in. */
  readonly segment: WriterSegment | undefined;
  readonly durability: Durability;
  readonly segmentBytes: number;
  /** Most bytes that may wait for the disk. */
  readonly waitingBytesMax: number;
}

/**
 * Decides what is written and synced, where, and when a record counts as stored.
 *
 * Records of one turn form batches. One write and one sync run at a time, and what comes meanwhile goes with the next ones, so one
 * sync makes many records safe. A segment that failed is never used again: what is not stored is written once more to a new segment of a
 * new life, which replaces the records of the old one. If that fails too, the records are given up.
 */
export class LogWriter {
  readonly #options: WriterStart;
  readonly #pool: TargetPool;
  readonly #checksum: Checksum;
  readonly #syncs: SyncPlan;
  /** Batches that are not stored, oldest first: `#written` of them were written, the next `#writing` are being written. */
  readonly #queue: PendingBatch[] = [];
  #written = 0;
  #writing = 0;
  #open: PendingBatch | undefined;
  #openBytes = 1024;
  /** Records from this sequence on wait for `endTurn`, also when the disk is free. */
  #heldFrom = Infinity;
  #segment: WriterSegment | undefined;
  /** This segment counts as full. */
  #ended: WriterSegment | undefined;
  #syncWanted = 0;
  #syncWaited = false;
  #life: number;
  /** The first sequence of this life; 0 when the life is on the disk in any case. */
  #lifeFirst: number;
  #term: number;
  #timeMs: number;
  /**
   * The time before it went back, and the segment of that moment. The next header still has that time, because it dates the records before it,
   * and the clock that is wrong may be the present one.
   */
  #former: { readonly timeMs: number; readonly segment: WriterSegment | undefined } | undefined;
  #next: number;
  #writtenNext: number;
  #storedNext: number;
  #waitingBytes = 0;
  #fault: DiskFault | undefined;
  /** The next segment takes over from records that may be in a file and were not stored. */
  #mustReplace = false;
  #failures = 0;
  #refusal: DiskFault | undefined;

  constructor(start: WriterStart, pool: TargetPool, checksum: Checksum) {
    this.#options = start;
    this.#pool = pool;
    this.#checksum = checksum;
    this.#syncs = new SyncPlan(start.next);
    this.#segment = start.segment;
    this.#life = start.life;
    this.#lifeFirst = start.next;
    this.#term = start.term;
    this.#timeMs = start.timeMs;
    this.#next = start.next;
    this.#writtenNext = start.next;
    this.#storedNext = start.next;
  }

  /** The sequence that the next record gets. */
  get next(): number {
    return this.#next;
  }

  get life(): number {
    return this.#life;
  }

  get term(): number {
    return this.#term;
  }

  /** Time of the newest batch. */
  get timeMs(): number {
    return Math.max(this.#timeMs, this.#former?.timeMs ?? 0);
  }

  /** The segment that is written now; `undefined` before the first write and after a fault. */
  get segment(): WriterSegment | undefined {
    return this.#segment;
  }

  /** Everything before this one survives the end of the process. */
  get writtenNext(): number {
    // The older files count until a file that replaces their end is complete.
    return this.#segment?.replaces === true ? this.#syncs.syncedNext : this.#writtenNext;
  }

  /** Everything before this one survives a power failure. */
  get syncedNext(): number {
    return this.#syncs.syncedNext;
  }

  /** Everything before this one is as safe as the log promises. */
  get storedNext(): number {
    return this.#storedNext;
  }

  /** True while nothing is on its way. */
  get isIdle(): boolean {
    return this.#open === undefined && this.#queue.length === 0 && this.#writing === 0 && !this.#syncs.isRunning;
  }

  /** Why no record is taken at present. */
  get refusal(): DiskFault | undefined {
    return this.#refusal;
  }

  /** True when `append` would throw `overloaded`. */
  get isOverloaded(): boolean {
    return this.#waitingBytes >= this.#options.waitingBytesMax;
  }

  /** True from `hold` until `endTurn`. */
  get isHolding(): boolean {
    return this.#heldFrom !== Infinity;
  }

  /** False when enough waits to be worth a write of its own. */
  get mayHold(): boolean {
    return this.#waitingBytes < heldBytesMax;
  }

  /** The next record waits for `endTurn`, perhaps over many turns. */
  hold(): void {
    this.#heldFrom = Math.min(this.#heldFrom, this.#next);
  }

  /** The first record that is not stored yet, and was appended at this time or later; `next` when there is none. */
  findWaiting(wallMs: number): number {
    const first = this.#queue.find(({ timeMs }) => timeMs >= wallMs)?.first;
    return first ?? this.#next - (this.#open !== undefined && this.#open.timeMs >= wallMs ? this.#open.count : 0);
  }

  /** Takes one record, see `Log.append`. */
  append(record: LogRecord, wallMs: number, out: WriterEffects): number {
    const bytes = recordBytesAtMost(record);
    // A batch can stay open over many turns. Each time gets its own, because a search by time finds only batches.
    if (this.#open !== undefined && this.#open.timeMs < wallMs) this.#closeBatch();
    let batch = this.#open;
    if (batch === undefined || !batch.fits(bytes)) batch = this.#openBatch(bytes, wallMs, out);
    batch.add(record, Math.max(wallMs, batch.timeMs));
    const sequence = this.#next;
    this.#next = sequence + 1;
    return sequence;
  }

  /** Takes a whole batch, see `Log.appendBatch`. */
  appendBatch(batch: NewBatch, wallMs: number, out: WriterEffects): number {
    this.#checkOpen();
    const term = batch.term ?? this.#term;
    if (term < this.#term) throw new ClusterError('invalid-value', `term ${term} is lower than ${this.#term}`);
    this.#closeBatch();
    this.#term = term;
    this.#setTime(wallMs);
    const sequence = this.#next;
    this.#enqueue(PendingBatch.copy(batch, batch.timeMs ?? this.#timeMs, term));
    this.#next = sequence + batch.count;
    this.#write(out);
    return sequence;
  }

  /** The next write begins a new segment, unless the present one has no records. */
  endSegment(): void {
    if (this.#segment !== undefined && this.#segment.first < this.#writtenNext) this.#ended = this.#segment;
  }

  /** The turn is over: writes what came in it. */
  endTurn(out: WriterEffects): void {
    this.#heldFrom = Infinity;
    this.#closeBatch();
    this.#write(out);
  }

  /** Syncs everything that was appended so far, whatever the log's durability. */
  requestSync(out: WriterEffects): void {
    this.#syncWanted = this.#next;
    this.#sync(out);
  }

  /** Takes records again after it has given some up. They go to a new segment, so nothing depends on a file that has failed. */
  retry(): void {
    this.#refusal = undefined;
  }

  /** The log goes on elsewhere, in a segment whose header is synced: its end was cut. Only while idle. */
  restart(segment: WriterSegment): void {
    const next = segment.first;
    this.#life = segment.life;
    this.#lifeFirst = 0;
    this.#segment = segment;
    this.#next = next;
    this.#writtenNext = next;
    this.#storedNext = next;
    this.#syncWanted = 0;
    this.#syncs.reset(next);
  }

  /** The file that is written now is gone. What is not stored goes to a new one. */
  abandon(out: WriterEffects): void {
    this.#fault ??= 'disk-failed';
    this.#recover(out);
  }

  wrote(out: WriterEffects): void {
    this.#written += this.#writing;
    this.#writing = 0;
    this.#writtenNext = this.#queue[this.#written - 1]?.next ?? this.#writtenNext;
    if (this.#former !== undefined && this.#former.segment === this.#segment) this.endSegment();
    else this.#former = undefined;
    if (this.#segment !== undefined) this.#syncs.add(this.#segment, this.#writtenNext);
    this.#advance(out);
    if (this.#fault !== undefined) {
      this.#recover(out);
      return;
    }
    this.#write(out);
    this.#sync(out);
  }

  writeFailed(fault: DiskFault, out: WriterEffects): void {
    this.#writing = 0;
    this.#fault ??= fault;
    this.#recover(out);
  }

  synced(out: WriterEffects): void {
    const safe = this.#syncs.finish();
    if (safe !== undefined && safe !== this.#segment) out.leave(safe);
    this.#failures = 0;
    this.#advance(out);
    if (this.#fault !== undefined) {
      this.#recover(out);
      return;
    }
    this.#write(out);
    this.#sync(out);
  }

  syncFailed(fault: DiskFault, out: WriterEffects): void {
    const segment = this.#syncs.fail();
    this.#fault ??= fault;
    if (segment !== undefined) {
      const from = this.#syncs.syncedNext;
      const next = Math.min(segment.next, this.#firstKept());
      if (next > from) out.doubted(from, next);
      this.#syncs.skipTo(next);
      if (segment !== this.#segment) out.leave(segment);
    }
    this.#recover(out);
  }

  #checkOpen(): void {
    if (this.#refusal !== undefined) throw new ClusterError(this.#refusal, refusalTexts[this.#refusal]);
    if (this.isOverloaded) {
      throw new ClusterError('overloaded', `${this.#waitingBytes} bytes wait for the disk; wait for ready()`);
    }
  }

  #openBatch(recordBytes: number, wallMs: number, out: WriterEffects): PendingBatch {
    if (this.#open !== undefined) {
      // More than expected came in one turn: larger batches, and the disk begins while the rest is encoded.
      this.#openBytes = Math.min(this.#openBytes * 4, this.#pool.bytesMax);
      this.#closeBatch();
      this.#write(out);
    }
    this.#checkOpen();
    this.#setTime(wallMs);
    const target = this.#pool.take(Math.max(this.#openBytes, batchHeaderBytes + recordBytes + 8));
    const batch = new PendingBatch(target, this.#timeMs, this.#term);
    this.#open = batch;
    return batch;
  }

  /** The time only goes back after a clock was far wrong. All later records would have that time otherwise, and none would get old. */
  #setTime(wallMs: number): void {
    if (this.#timeMs - wallMs > lagMsMax) {
      this.#former = { timeMs: this.timeMs, segment: this.#segment };
      this.endSegment();
    } else if (wallMs < this.#timeMs) return;
    this.#timeMs = wallMs;
  }

  #closeBatch(): void {
    const batch = this.#open;
    if (batch === undefined) return;
    this.#open = undefined;
    if (batch.count === 0) {
      // Its only record was refused.
      this.#pool.give(batch.target);
      return;
    }
    if (batch.bytes * 4 < this.#openBytes) this.#openBytes = Math.max(1024, this.#openBytes / 2);
    this.#enqueue(batch, this.#next - batch.count);
  }

  #enqueue(batch: PendingBatch, first = this.#next): void {
    batch.first = first;
    this.#waitingBytes += batch.bytes;
    this.#queue.push(batch);
  }

  /** Begins a write of what waits, unless one is under way. */
  #write(out: WriterEffects): void {
    const first = this.#queue[this.#written];
    if (first === undefined || first.first >= this.#heldFrom) return;
    if (this.#writing > 0 || this.#fault !== undefined || this.#mustWaitForSync()) return;
    const segment = this.#segmentFor(first, out);
    const place = { life: this.#life, seed: segment.seed, synced: this.#syncs.syncedNext };
    const parts: Uint8Array[] = [];
    const { at } = segment;
    if (segment.isNew) parts.push(segment.takeHeader());
    for (let index = this.#written; index < this.#queue.length && segment.at - at < writeBytesMax; index += 1) {
      const bytes = must(this.#queue[index], 'a batch').seal(place, this.#checksum);
      parts.push(bytes);
      segment.at += bytes.length;
      this.#writing += 1;
    }
    out.write(segment, at, parts);
  }

  /** The next segment waits until a draft has its name: otherwise a crash could leave the end of a log without its middle. */
  #mustWaitForSync(): boolean {
    const segment = this.#segment;
    return segment !== undefined && segment.replaces && this.#isFull(segment);
  }

  #isFull(segment: WriterSegment): boolean {
    return segment.at >= this.#options.segmentBytes || segment === this.#ended;
  }

  #segmentFor(batch: PendingBatch, out: WriterEffects): WriterSegment {
    const current = this.#segment;
    if (current !== undefined && !this.#isFull(current)) return current;
    const header = { id: this.#options.id, first: batch.first, life: this.#life, createdMs: this.timeMs };
    const segment = WriterSegment.create(header, this.#checksum);
    this.#segment = segment;
    segment.replaces = this.#mustReplace;
    this.#mustReplace = false;
    if (current === undefined) return segment;
    if (!this.#syncs.has(current)) out.leave(current);
    return segment;
  }

  /** Begins a sync if somebody waits for one. */
  #sync(out: WriterEffects): void {
    const isPromised = this.#options.durability === 'synced' || !this.#isLifeSafe();
    const wanted = isPromised ? this.#writtenNext : Math.min(this.#syncWanted, this.#writtenNext);
    if (wanted <= this.#syncs.syncedNext || this.#syncs.isRunning) return;
    // The write that is under way may belong to the same turn: waiting for it once makes one sync of two.
    if (this.#writing > 0 && !this.#syncWaited) {
      this.#syncWaited = true;
      return;
    }
    this.#syncWaited = false;
    const segment = this.#syncs.begin();
    if (segment !== undefined) out.sync(segment);
  }

  /**
   * The first records of a life are synced whatever the durability. Otherwise a power failure could take every trace of the life; the next
   * opening would use its number again, and receivers would take new records for repetitions.
   */
  #isLifeSafe(): boolean {
    return this.#syncs.syncedNext > this.#lifeFirst;
  }

  #advance(out: WriterEffects): void {
    const isPromised = this.#options.durability === 'synced' || !this.#isLifeSafe();
    this.#storedNext = Math.max(this.#storedNext, isPromised ? this.#syncs.syncedNext : this.#writtenNext);
    // Otherwise a later record would get its receipt before it is written.
    invariant(this.#storedNext <= this.#next, 'that only appended records count as stored');
    let stored = 0;
    while (stored < this.#written && must(this.#queue[stored], 'a batch').next <= this.#storedNext) stored += 1;
    for (const batch of this.#queue.splice(0, stored)) this.#release(batch);
    this.#written -= stored;
    out.advanced();
  }

  #release(batch: PendingBatch): void {
    this.#waitingBytes -= batch.bytes;
    this.#pool.give(batch.target);
  }

  /** The first record that is still in memory, or will be. */
  #firstKept(): number {
    return this.#queue[0]?.first ?? this.#next - (this.#open?.count ?? 0);
  }

  /** After a fault, and after everything that was under way: leaves the file, then writes what is not stored to a new one. */
  #recover(out: WriterEffects): void {
    const fault = this.#fault;
    if (fault === undefined || this.#writing > 0 || this.#syncs.isRunning) return;
    this.#fault = undefined;
    this.#failures += 1;
    const first = this.#firstKept();
    // Readers have seen the stored records, and their writers have receipts.
    invariant(first >= this.#storedNext, 'that a fault takes no stored record back');
    const left = this.#syncs.cut(first);
    for (const segment of left) out.leave(segment);
    const current = this.#segment;
    if (current !== undefined && !left.includes(current) && !this.#syncs.has(current)) out.leave(current);
    this.#segment = undefined;
    this.#mustReplace = true;
    this.#life += 1;
    this.#written = 0;
    this.#lifeFirst = first;
    this.#writtenNext = first;
    if (fault === 'disk-full' || this.#failures > 1) this.#giveUp(first, fault, out);
    else this.#write(out);
  }

  #giveUp(first: number, fault: DiskFault, out: WriterEffects): void {
    for (const batch of this.#queue.splice(0)) this.#release(batch);
    if (this.#open !== undefined) this.#pool.give(this.#open.target);
    this.#open = undefined;
    this.#next = first;
    this.#refusal = fault;
    out.gaveUp(first, fault);
  }
}

const refusalTexts: Readonly<Record<DiskFault, string>> = {
  'disk-full': 'the disk is full; the log takes records again when there is space',
  'disk-failed': 'the disk failed; the log tries it again within five seconds',
};

const heldBytesMax = 0x2_0000;

/** Most bytes of one write: enough for the full speed of a disk, and soon over. */
const writeBytesMax = 0x10_0000;
