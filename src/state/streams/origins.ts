import { ByteReader, ByteWriter } from '../../base/bytes.js';
import { ClusterError } from '../../base/errors.js';
import { sliceRecords } from '../../io/storage/machine/record-cursor.js';
import type { BatchOrigin, GapBatch, Log, NewBatch, RecordBatch } from '../../io/storage/log.js';
import type { StateTable } from '../../io/storage/state-store.js';
import { scanLog } from './reading/log-scan.js';
import type { StreamLeader } from './stream-leader.js';
import type { Transfer } from './stream-host.js';

/** How far a stream has the records of another log. */
export interface OriginPosition {
  /** The next sequence of the origin that is missing here. */
  readonly next: number;
  /** Every record of the origin before `next` has a smaller sequence than this one here. */
  readonly seenAt: number;
}

/** No origin has this id. Its row says: every origin with a record before `seenAt` has a row too. */
const listedKey = '$listed';
/** Records after which that row is written again. */
const listedStep = 1000;

/**
 * Knows which records of other logs a stream has, so that a repeated transfer stores nothing twice. The positions are stored now and then;
 * after a crash, the rest is read from the identities that the records carry. An origin is a log, or one life of a log.
 */
export class Origins {
  readonly #leader: StreamLeader;
  readonly #log: Log;
  readonly #table: StateTable;
  readonly #positions = new Map<string, OriginPosition>();
  /** How far a merge has brought the records of each origin. */
  readonly #merged = new Map<string, number>();
  readonly #loading = new Map<string, Promise<void>>();
  /** Origins that have records and no row, each with a sequence before its first record. Complete after the survey. */
  readonly #unlisted = new Map<string, number>();
  /** See `listedKey`. Each start of an edge brings a new origin, and the whole log must not be read for it. */
  #listedBefore: number | undefined;
  /** What that row has as `next` if no damage has come since it was written. */
  readonly #listedMark: number;
  #surveying: Promise<void> | undefined;
  #isSurveyed = false;

  /** `damageId`: that of the state store. Any row that was written before that damage may be missing. */
  constructor(leader: StreamLeader, table: StateTable, damageId: number | undefined) {
    this.#leader = leader;
    this.#log = leader.log;
    this.#table = table;
    this.#listedMark = 1 + (damageId ?? 0);
    // The log lost its end: what it still has of each origin must be read from the records.
    const ahead = Array.from(table.entries()).filter(([, bytes]) => read(bytes).seenAt > leader.log.next);
    if (ahead.length > 0) table.delete(listedKey);
    for (const [origin] of ahead) table.delete(origin);
    const listed = table.has(listedKey) ? read(table.get(listedKey)) : undefined;
    if (listed?.next === this.#listedMark) this.#listedBefore = listed.seenAt;
  }

  /** Records of an origin could not be stored: its position is read again from what is there. */
  doubt(origin: string): void {
    this.#positions.delete(origin);
    this.#merged.delete(origin);
  }

  /** The next sequence of a log that is missing here; 1 for a new one. */
  async next(origin: string): Promise<number> {
    if (!this.#positions.has(origin)) {
      const loading = this.#loading.get(origin) ?? this.#load(origin).finally(() => this.#loading.delete(origin));
      this.#loading.set(origin, loading);
      await loading;
    }
    return this.#nextOf(origin);
  }

  /** The other half of a partition had these records. */
  merged({ log, next }: BatchOrigin): void {
    this.#note(log, this.#listedBefore ?? 1);
    this.#merged.set(log, Math.max(next, this.#merged.get(log) ?? 1));
  }

  #nextOf(origin: string): number {
    return Math.max(this.#positions.get(origin)?.next ?? 1, this.#merged.get(origin) ?? 1);
  }

  /**
   * Appends what is new of a transfer, and returns the position after it. `onGap` is called for records that the origin lost. The caller waits until
   * the log has stored it, and then calls `save`: a stored position that is ahead of the log would lose records.
   */
  async append(transfer: Transfer, onGap: (gap: GapBatch) => void): Promise<OriginPosition> {
    await this.next(transfer.log);
    // Read again: another transfer of the same log may have come first.
    let next = this.#nextOf(transfer.log);
    if (!(transfer.from <= next)) {
      throw new ClusterError(
        'conflict',
        `records ${next} to ${transfer.from} of the log are missing before this transfer`,
      );
    }
    this.#note(transfer.log, this.#log.end);
    for (const batch of transfer.batches) {
      if (batch.next <= next) continue;
      this.#leader.checkCapacity();
      if (batch.kind === 'gap') onGap(batch);
      else this.#leader.writeBatch(toNewBatch(transfer.log, batch, next));
      next = batch.next;
    }
    next = Math.max(next, transfer.next);
    const position = { next, seenAt: this.#log.next };
    this.#positions.set(transfer.log, position);
    return position;
  }

  /** Stores the position of an origin as it was when the log stored its records. */
  save(origin: string, position: OriginPosition): void {
    this.#table.put(origin, write(position));
    this.#unlisted.delete(origin);
    const { seenAt } = position;
    if (!this.#isSurveyed || seenAt < (this.#listedBefore ?? 1) + listedStep) return;
    for (const [other, from] of this.#unlisted) this.#table.put(other, write({ next: 1, seenAt: from }));
    this.#unlisted.clear();
    this.#table.put(listedKey, write({ next: this.#listedMark, seenAt }));
    this.#listedBefore = seenAt;
  }

  /** The origin may have records from this sequence on. */
  #note(origin: string, from: number): void {
    if (!this.#table.has(origin)) this.#unlisted.set(origin, Math.min(from, this.#unlisted.get(origin) ?? from));
  }

  /** Finds the origins without a row, once for each opening. */
  async #survey(): Promise<void> {
    if (this.#isSurveyed) return;
    const from = Math.max(this.#log.first, this.#listedBefore ?? 1);
    this.#surveying ??= scanLog(this.#log, from, ({ origin, first }) => {
      if (origin !== undefined) this.#note(origin.log, first);
    }).finally(() => {
      this.#surveying = undefined;
    });
    await this.#surveying;
    this.#isSurveyed = true;
  }

  async #load(origin: string): Promise<void> {
    // Records that are on their way to the disk count too.
    await this.#log.stored();
    // A short survey is made for known origins too, so that the next one is short again.
    if (!this.#table.has(origin) || this.#listedBefore !== undefined) await this.#survey();
    const unlisted = { next: 1, seenAt: this.#unlisted.get(origin) ?? this.#log.end };
    const stored = this.#table.has(origin) ? read(this.#table.get(origin)) : unlisted;
    let { next } = stored;
    await scanLog(this.#log, Math.max(this.#log.first, stored.seenAt), (batch) => {
      if (batch.origin?.log === origin) next = Math.max(next, batch.origin.next);
    });
    this.#positions.set(origin, { next, seenAt: this.#log.end });
  }
}

/** The batch with its identity, without the records that are here already. */
function toNewBatch(log: string, batch: RecordBatch, next: number): NewBatch {
  const { life, timeMs } = batch;
  const known = Math.max(0, next - batch.first);
  const count = batch.count - known;
  if (count <= 0) throw new ClusterError('invalid-value', `a transfer ends at ${batch.next} and has fewer records`);
  const origin = { log, life, first: batch.first + known, next: batch.next };
  const body = known === 0 ? batch.body : sliceRecords(batch.body, known, batch.count);
  return { body, count, timeMs, origin };
}

function write({ next, seenAt }: OriginPosition): Uint8Array {
  const writer = new ByteWriter(16);
  writer.varint(next);
  writer.varint(seenAt);
  return writer.view();
}

function read(bytes: Uint8Array | undefined): OriginPosition {
  if (bytes === undefined) return { next: 1, seenAt: 1 };
  const reader = new ByteReader(bytes);
  return { next: reader.varint(), seenAt: reader.varint() };
}
