import { ClusterError } from '../../base/errors.ts';
import type { RecordChange } from '../../state/placement/api.ts';
import { recordToBytes, type SharedRecord } from './shared-record.ts';
import { type Cursor, type EntryChange, isExpired, type Page } from './shared-wire.ts';

/** Maximum size of a change log, in bytes as estimated by `sizeOf`. The other size limits use the same estimate. */
const logSizeMax = 4_000_000;

/** An entry of a collection, as the node that owns the collection holds it in memory. */
interface Entry extends EntryChange {
  /**
   * Sequence number of the change that added the key. An update keeps it, so it gives the insertion order, in which
   * snapshots are paged.
   */
  readonly position: number;
}

/** Estimates the memory that an entry takes. */
function sizeOf({ key, value }: EntryChange): number {
  return key.length + value.length + 64;
}

/** The most recent changes of a collection, for its followers. When it is full, the oldest quarter is dropped. */
class ChangeLog {
  readonly #changes: Entry[] = [];
  /** Sequence number that precedes the first change in the log. */
  #start: number;
  #size = 0;

  constructor(sequence: number) {
    this.#start = sequence;
  }

  add(change: Entry): void {
    this.#changes.push(change);
    this.#size += sizeOf(change);
    if (this.#size <= logSizeMax) return;
    for (const old of this.#changes.splice(0, Math.ceil(this.#changes.length / 4))) {
      this.#start += 1;
      this.#size -= sizeOf(old);
    }
  }

  /** Returns the changes after a sequence number, or `undefined` if some of them were dropped. */
  findAfter(sequence: number): Entry[] | undefined {
    return sequence < this.#start ? undefined : this.#changes.slice(sequence - this.#start);
  }
}

const collectionSizeMax = 64_000_000;
const pageSizeMax = 1_000_000;

/** A write for placement, the replicated store that keeps one record per entry. */
export type RecordWrite = RecordChange & { readonly key: string };

/**
 * A shared map, counter, set or queue in the memory of the node that owns it. All four are maps from keys to JSON
 * strings, in which the empty string means no value. Each change is applied immediately, and returns the write that
 * stores it.
 *
 * A *follower* is a node that keeps a local copy, for example for `changes$`. Followers poll with `page`. They get the
 * logged changes after their cursor, or a paged snapshot if the log no longer has them or the cursor is from another
 * load of the collection.
 */
export class Collection {
  readonly id: string;
  /** Unique for each time that a node loads the collection. Sequence numbers are valid only within one load. */
  readonly loadId: string;
  readonly expiries: Expiries = new Expiries();
  /** The entries, in the order of their positions. */
  readonly #entries = new Map<string, Entry>();
  /**
   * Iterator at the oldest entry. It is reused across calls, because a new iterator would walk over all deleted slots
   * of the `Map`.
   */
  #oldestIterator: Iterator<Entry, undefined> | undefined;
  /** Exists only while the collection has followers. */
  #changeLog: ChangeLog | undefined;
  /** Number of changes since this load of the collection. */
  #sequence = 0;
  /** Timestamp of the latest record. Each write gets a higher one. */
  #writtenAtUs = 0;
  #size = 0;
  /** Returns an error if the state store has no space for more data. */
  readonly #findCapacityError: (() => Error | undefined) | undefined;

  constructor(id: string, loadId: string, findCapacityError?: () => Error | undefined) {
    this.#findCapacityError = findCapacityError;
    this.id = id;
    this.loadId = loadId;
  }

  get entries(): ReadonlyMap<string, EntryChange> {
    return this.#entries;
  }

  /** Returns the value, or the empty string if the key has none or has expired. */
  read(key: string, nowMs: number): string {
    const entry = this.#entries.get(key);
    return entry === undefined || isExpired(entry, nowMs) ? '' : entry.value;
  }

  /** Adds a stored record. Records must be restored oldest first. */
  restore(key: string, { writtenAtUs, value, expiresAtMs }: SharedRecord): void {
    this.#writtenAtUs = writtenAtUs;
    this.#apply(key, value, expiresAtMs);
  }

  /**
   * Sets a key. A `ttlMs` of 0 means that it never expires. Throws `overloaded` if the collection is full, and
   * `disk-full` if a state store is full.
   */
  set(key: string, value: string, ttlMs: number, nowMs: number): RecordWrite {
    const grows = value.length > (this.#entries.get(key)?.value.length ?? 0);
    const error = grows ? this.#findCapacityError?.() : undefined;
    if (error !== undefined) throw error;
    if (grows && this.#size >= collectionSizeMax) {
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

  /** Returns the oldest entry. The caller must delete it, because the iterator has moved past it. */
  nextOldest(): EntryChange | undefined {
    if (this.#entries.size === 0) return undefined;
    this.#oldestIterator ??= this.#entries.values();
    return this.#oldestIterator.next().value;
  }

  /**
   * Returns the next page that a follower is missing. The first call starts the change log. In the follower's cursor,
   * `sequence` is the last change that it has seen. `snapshotAt` is the `position` of the last entry that it has
   * received of an unfinished snapshot, or 0 if it is not reading a snapshot.
   */
  page({ loadId, sequence, snapshotAt }: Cursor): Page {
    this.#changeLog ??= new ChangeLog(this.#sequence);
    const changes = loadId === this.loadId ? this.#changeLog.findAfter(sequence) : undefined;
    if (changes === undefined) return this.#snapshot([], 0);
    if (snapshotAt === 0) return { beginsSnapshot: false, changes, cursor: this.#cursor(0) };
    // The follower is in the middle of a snapshot. Resend the entries of its earlier pages that have changed since
    // then.
    const changedSinceSent = changes.filter(({ position }) => position <= snapshotAt);
    return this.#snapshot(changedSinceSent, snapshotAt);
  }

  dropLog(): void {
    this.#changeLog = undefined;
  }

  /** Appends the entries after `afterPosition` to `changes`, until the page is full. 0 starts a new snapshot. */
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

  /** Applies one change. An empty `value` deletes the key, and an `expiresAtMs` of 0 means never. */
  #apply(key: string, value: string, expiresAtMs: number): void {
    const old = this.#entries.get(key);
    if (old !== undefined) {
      if (value === '') this.#entries.delete(key);
      this.expiries.delete(key, old.expiresAtMs);
      this.#size -= sizeOf(old);
    }
    this.#sequence += 1;
    const entry = { key, value, expiresAtMs, position: old?.position ?? this.#sequence };
    this.#changeLog?.add(entry);
    if (value === '') return;
    this.#entries.set(key, entry);
    this.expiries.add(key, expiresAtMs);
    this.#size += sizeOf(entry);
  }
}

/** Keys grouped by the second in which they expire. An expiry time of 0 means never. */
class Expiries {
  readonly #keysBySecond = new Map<number, Set<string>>();
  /** No key expires before this second. */
  #firstSecond = Infinity;

  get isEmpty(): boolean {
    return this.#keysBySecond.size === 0;
  }

  /** Returns the time of the next expiry. It scans every second that has a key, so use it only in simulations. */
  findNextMs(): number {
    return [...this.#keysBySecond.keys()].reduce((first, second) => Math.min(first, second), Infinity) * 1000;
  }

  add(key: string, atMs: number): void {
    if (atMs === 0) return;
    const second = Math.ceil(atMs / 1000);
    this.#keysBySecond.set(second, (this.#keysBySecond.get(second) ?? new Set<string>()).add(key));
    this.#firstSecond = Math.min(this.#firstSecond, second);
  }

  delete(key: string, atMs: number): void {
    const second = Math.ceil(atMs / 1000);
    const keys = this.#keysBySecond.get(second);
    if (keys?.delete(key) === true && keys.size === 0) this.#keysBySecond.delete(second);
  }

  /** Yields the keys that have expired. The caller must delete each key that it takes. */
  *expiredKeys(nowMs: number): Iterable<string> {
    // Each step visits one second. The limit keeps a call short after the clock has jumped far ahead.
    for (let steps = 0; this.#firstSecond * 1000 <= nowMs && steps < 100_000; steps += 1) {
      yield* this.#keysBySecond.get(this.#firstSecond) ?? [];
      this.#firstSecond = this.isEmpty ? Infinity : this.#firstSecond + 1;
    }
  }
}
