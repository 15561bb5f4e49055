import { ClusterError } from '../../base/errors.js';
import type { RecordChange } from '../../state/placement/api.js';
import { recordToBytes, type SharedRecord } from './shared-record.js';
import { type Cursor, type EntryChange, isExpired, type Page } from './shared-wire.js';

const logSizeMax = 4_000_000;

/** An entry on its owner. */
interface Entry extends EntryChange {
  /** The sequence of the change that added the key. */
  readonly position: number;
}

/** About the memory that an entry takes. */
function sizeOf({ key, value }: EntryChange): number {
  return key.length + value.length + 64;
}

/** The newest changes of a collection, for its followers. */
class ChangeLog {
  readonly #changes: Entry[] = [];
  /** The sequence before the first change in the log. */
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

  /** `undefined` if these changes are no longer known. */
  findAfter(sequence: number): Entry[] | undefined {
    return sequence < this.#start ? undefined : this.#changes.slice(sequence - this.#start);
  }
}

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
  readonly #findRoomFault: (() => Error | undefined) | undefined;

  constructor(id: string, loadId: string, findRoomFault?: () => Error | undefined) {
    this.#findRoomFault = findRoomFault;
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

  /** Throws `overloaded` if the collection is full, and `disk-full` if a state store is. */
  set(key: string, value: string, ttlMs: number, nowMs: number): RecordWrite {
    const grows = value.length > (this.#entries.get(key)?.value.length ?? 0);
    const fault = grows ? this.#findRoomFault?.() : undefined;
    if (fault !== undefined) throw fault;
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

/** Keys by the second in which they expire. The time 0 means never. */
class Expiries {
  readonly #seconds = new Map<number, Set<string>>();
  /** No key expires before this second. */
  #first = Infinity;

  get isEmpty(): boolean {
    return this.#seconds.size === 0;
  }

  /** Looks at each second that has a key, so it is only for simulations. */
  findNextMs(): number {
    return [...this.#seconds.keys()].reduce((first, second) => Math.min(first, second), Infinity) * 1000;
  }

  add(key: string, atMs: number): void {
    if (atMs === 0) return;
    const second = Math.ceil(atMs / 1000);
    this.#seconds.set(second, (this.#seconds.get(second) ?? new Set<string>()).add(key));
    this.#first = Math.min(this.#first, second);
  }

  delete(key: string, atMs: number): void {
    const second = Math.ceil(atMs / 1000);
    const keys = this.#seconds.get(second);
    if (keys?.delete(key) === true && keys.size === 0) this.#seconds.delete(second);
  }

  /** The keys whose second is over. The caller deletes each key that it takes. */
  *due(nowMs: number): Iterable<string> {
    // The limit keeps a call short after a jump of the clock.
    for (let steps = 0; this.#first * 1000 <= nowMs && steps < 100_000; steps += 1) {
      yield* this.#seconds.get(this.#first) ?? [];
      this.#first = this.isEmpty ? Infinity : this.#first + 1;
    }
  }
}
