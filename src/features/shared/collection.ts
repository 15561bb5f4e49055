import { ClusterError } from '../../core/errors.js';
import type { RecordChange } from '../../state/placement/api.js';
import { ChangeLog, type Entry, sizeOf } from './change-log.js';
import { Expiries } from './expiries.js';
import { recordToBytes, type SharedRecord } from './shared-record.js';
import { type Cursor, type EntryChange, isExpired, type Page } from './shared-wire.js';

const collectionSizeMax = 64_000_000;
const pageSizeMax = 1_000_000;

/** What placement must store. */
export type RecordWrite = RecordChange & { readonly key: string };

/** A map, counter, set or queue in the memory of its owner. Each change returns the write that stores it. */
export class Collection {
  readonly id: string;
  readonly loadId: string;
  readonly expiries: Expiries = new Expiries();
  /** In the order of their positions. */
  readonly #entries = new Map<string, Entry>();
  /** Kept between calls, because a new iterator walks over all deleted places. */
  #head: Iterator<Entry, undefined> | undefined;
  #log: ChangeLog | undefined;
  #sequence = 0;
  #writtenAtUs = 0;
  #size = 0;

  constructor(id: string, loadId: string) {
    this.id = id;
    this.loadId = loadId;
  }

  get entries(): ReadonlyMap<string, EntryChange> {
    return this.#entries;
  }

  /** Empty if the key has no value. */
  read(key: string, nowMs: number): string {
    const entry = this.#entries.get(key);
    return entry === undefined || isExpired(entry, nowMs) ? '' : entry.value;
  }

  /** Adds a stored record. The oldest must come first. */
  restore(key: string, { writtenAtUs, value, expiresAtMs }: SharedRecord): void {
    this.#writtenAtUs = writtenAtUs;
    this.#apply(key, value, expiresAtMs);
  }

  /** Throws `overloaded` if the collection is full. */
  set(key: string, value: string, ttlMs: number, nowMs: number): RecordWrite {
    if (this.#size >= collectionSizeMax && value.length > (this.#entries.get(key)?.value.length ?? 0)) {
      throw new ClusterError('overloaded', `the shared ${this.id} is full: delete entries, or use several names`);
    }
    const writtenAtUs = Math.max(nowMs * 1000, this.#writtenAtUs + 1);
    const record = { writtenAtUs, value, expiresAtMs: ttlMs === 0 ? 0 : nowMs + ttlMs };
    const write = { key: `${this.id}/${key}`, value: recordToBytes(record) };
    this.restore(key, record);
    return write;
  }

  delete(key: string): RecordWrite {
    this.#apply(key, '', 0);
    return { key: `${this.id}/${key}`, value: undefined };
  }

  /** The oldest entry. The caller must delete it. */
  nextOldest(): EntryChange | undefined {
    if (this.#entries.size === 0) return undefined;
    this.#head ??= this.#entries.values();
    return this.#head.next().value;
  }

  /** What a follower lacks. From now on changes are logged. */
  page({ loadId, sequence, snapshotAt }: Cursor): Page {
    this.#log ??= new ChangeLog(this.#sequence);
    const changes = loadId === this.loadId ? this.#log.findAfter(sequence) : undefined;
    if (changes === undefined) return this.#snapshot([], 0);
    if (snapshotAt === 0) return { beginsSnapshot: false, changes, cursor: this.#cursor(0) };
    // Entries of earlier pages may have changed since then.
    const missed = changes.filter(({ position }) => position <= snapshotAt);
    return this.#snapshot(missed, snapshotAt);
  }

  dropLog(): void {
    this.#log = undefined;
  }

  #snapshot(changes: EntryChange[], afterPosition: number): Page {
    const beginsSnapshot = afterPosition === 0;
    let size = 0;
    for (const entry of this.#entries.values()) {
      if (entry.position <= afterPosition) continue;
      changes.push(entry);
      size += sizeOf(entry);
      if (size >= pageSizeMax) return { beginsSnapshot, changes, cursor: this.#cursor(entry.position) };
    }
    return { beginsSnapshot, changes, cursor: this.#cursor(0) };
  }

  #cursor(snapshotAt: number): Cursor {
    return { loadId: this.loadId, sequence: this.#sequence, snapshotAt };
  }

  #apply(key: string, value: string, expiresAtMs: number): void {
    const old = this.#entries.get(key);
    if (old !== undefined) {
      if (value === '') this.#entries.delete(key);
      this.expiries.delete(key, old.expiresAtMs);
      this.#size -= sizeOf(old);
    }
    this.#sequence += 1;
    const entry = { key, value, expiresAtMs, position: old?.position ?? this.#sequence };
    this.#log?.add(entry);
    if (value === '') return;
    this.#entries.set(key, entry);
    this.expiries.add(key, expiresAtMs);
    this.#size += sizeOf(entry);
  }
}
