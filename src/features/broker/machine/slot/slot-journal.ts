/**
 * A _slot_ is a partition of the cluster's MQTT sessions and retained messages. It runs as a state machine on its
 * owner, and must survive a failover without losing or repeating work.
 *
 * A _notice_ is a message from the slot to a broker, and a _job_ is stored work, such as publishing a will. A _source_
 * is a sender that numbers its commands or jobs, and its _progress_ is the highest number that the slot has seen. A
 * _stamp_ is a number from the slot's increasing counter, which orders deliveries and jobs as their `place`.
 */
import { cutForLog } from '../../../../base/log-text.ts';
import { type MonotonicMs, toMonotonicMs } from '../../../../base/clock.ts';
import { sortInSlices } from '../../../../base/collections/sort-in-slices.ts';
import type { Sliced } from '../../../../base/time/slices.ts';
import type { Notice } from './commands.ts';
import { decode, encode, type Layout } from './layout.ts';
import {
  type ConnectionRecord,
  type Job,
  type JobRecord,
  keyPrefixes,
  type ProgressRecord,
  recordLayouts,
  type Serial,
} from './records.ts';
import type { SlotHost } from './slot-host.ts';
import { recordSteps, type SlotRecords } from './slot-records.ts';
import { findPublisher } from './stored-message.ts';

/**
 * The pending effects of a slot. The driver MUST store the changes atomically, and dispatch the notices and jobs only
 * after the write is confirmed.
 */
export interface SlotEffects {
  /** The changed records by key. `undefined` deletes a record. */
  readonly changes: Map<string, Uint8Array | undefined>;
  /**
   * Notices to send. If `delaysReconnectOf` is set, it is a client id whose next connection must wait until the notice
   * has arrived.
   */
  readonly notices: {
    readonly node: string;
    readonly notice: Notice;
    readonly delaysReconnectOf?: string | undefined;
  }[];
  readonly jobs: JobRecord[];
}

type RecordKind = keyof typeof keyPrefixes;
type VisitRecord<T> = (value: T, key: string) => void;

/**
 * The bookkeeping that all parts of a `BrokerSlot` share. They record changes, notices and jobs here instead of doing
 * I/O, and the driver collects these with `take`. The journal also holds the slot's clock, its stamps, and the progress
 * of each source of commands.
 *
 * Invariants:
 * - The progress of a source is stored with the changes that it caused, so the next owner also recognises duplicates.
 * - Changes are stored in their order: postponed ones are part of the next write.
 * - A job has a record from `addJob` until `finishJob`. `load` runs all stored jobs again, in their order.
 * - Stamps only increase, also across owners, because the stored stamp is ahead of every stamp in use.
 */
export class SlotJournal {
  readonly slot: number;
  readonly host: SlotHost;
  /** The wall time. Sessions and messages in a slot use it as their clock, because they move between nodes. */
  now: MonotonicMs = toMonotonicMs(0);
  /** The time against which messages expire. It is never ahead of `now`, or of the clocks of most nodes. */
  expiryNow: MonotonicMs = toMonotonicMs(0);
  /** The highest number seen from each source. */
  readonly #progress = new Map<string, ProgressRecord>();
  /** The ids of the connections whose wills are unfinished jobs, by client id. */
  readonly #pendingWills = new Map<string, Set<string>>();
  #effects: SlotEffects | undefined;
  /** Changes that no response waits for. They become the first part of the next effects. */
  #postponed: SlotEffects | undefined;
  /** The last stamp that was issued. `#storedStamp` is the upper bound in the slot's record. */
  #stamp = 0;
  #storedStamp = 0;
  /** Number of unfinished jobs. `#jobBytes` is the size of their messages. */
  #jobCount = 0;
  #jobBytes = 0;

  constructor(slot: number, host: SlotHost) {
    this.slot = slot;
    this.host = host;
  }

  get isStoreFull(): boolean {
    return this.host.isStoreFull?.(this.slot) === true;
  }

  get hasEffects(): boolean {
    return this.#effects !== undefined;
  }

  /** Number of changes that the driver has not taken yet. */
  get changeCount(): number {
    return this.#effects?.changes.size ?? 0;
  }

  /** The jobs that the driver has not taken yet. */
  get waitingJobs(): readonly JobRecord[] {
    return [...(this.#effects?.jobs ?? [])];
  }

  /** True if there are too many unfinished jobs to accept another message as a job. */
  get isBusy(): boolean {
    return this.#jobCount >= jobsMax || this.#jobBytes >= jobBytesMax;
  }

  /** Loads the stamp, the progress and the jobs. Unfinished jobs run again, in their order. */
  *load(records: SlotRecords): Sliced<void> {
    yield* this.read(records, 'stamp', recordLayouts.stamp, (stamp) => void (this.#stamp = stamp));
    this.#storedStamp = this.#stamp;
    yield* this.read(records, 'progress', recordLayouts.progress, ({ number, at }, source) => {
      // Make an old record younger, so that the next sweep does not remove it. After the whole cluster was down for
      // hours, unfinished jobs run again, and the record is needed to recognise their commands as duplicates.
      this.#progress.set(source, { number, at: Math.max(at, this.now - progressRetentionMs / 2) });
    });
    yield* this.readInOrder(records, 'job', recordLayouts.job, (job) => this.#scheduleJob(job));
  }

  /**
   * Visits the records of one kind, with the prefix removed from their keys. Unreadable records are reported and left
   * in place.
   */
  *read<T>(records: SlotRecords, kind: RecordKind, layout: Layout<T>, visit: VisitRecord<T>): Sliced<void> {
    for (const [key, bytes] of records.of(keyPrefixes[kind])) {
      const value = decode(layout, bytes);
      if (value === undefined) this.host.onUnreadable(`the record "${cutForLog(key)}" of slot ${this.slot}`, '');
      else visit(value, key.slice(1));
      // `isSliceUsedUp` counts steps of work, and returns true when the current time slice is used up.
      if (records.isSliceUsedUp(recordSteps + key.length / 16)) yield;
    }
  }

  /** Like `read`, but in the order of `place`. */
  *readInOrder<T extends { readonly place: number }>(
    records: SlotRecords,
    kind: RecordKind,
    layout: Layout<T>,
    visit: VisitRecord<T>,
  ): Sliced<void> {
    const all: (readonly [T, string])[] = [];
    yield* this.read(records, kind, layout, (value, key) => void all.push([value, key]));
    const sorted = yield* sortInSlices(all, (left, right) => left[0].place - right[0].place, records.isSliceUsedUp);
    for (const [value, key] of sorted) {
      visit(value, key);
      if (records.isSliceUsedUp(recordSteps / 2)) yield;
    }
  }

  write(key: string, value: Uint8Array | undefined): void {
    this.host.writtenBytes += key.length + (value?.length ?? 0) + (key[0] === keyPrefixes.delivery ? deliveryBytes : 0);
    this.#pendingEffects().changes.set(key, value);
  }

  /**
   * Runs `change`, and leaves its records for the next write of the slot, unless there is another reason to write now.
   * A failover may lose them, so the next owner MUST be able to do without them.
   */
  postpone(change: () => void): void {
    const hadEffects = this.hasEffects;
    change();
    const effects = this.#effects;
    if (hadEffects || effects === undefined || effects.notices.length + effects.jobs.length > 0) return;
    this.#postponed = effects;
    this.#effects = undefined;
  }

  /** Makes the postponed changes due, so that `take` returns them. Returns false if there are none. */
  releasePostponed(): boolean {
    if (this.#postponed === undefined) return false;
    this.#pendingEffects();
    return true;
  }

  notify(node: string, notice: Notice, delaysReconnectOf?: string): void {
    this.#pendingEffects().notices.push({ node, notice, delaysReconnectOf });
  }

  /**
   * Returns a number that is higher than all earlier ones of the slot. It tracks the wall time in microseconds, so that
   * it also orders the two sides of a partition.
   */
  nextStamp(): number {
    this.#stamp = Math.max(this.#stamp + 1, this.now * 1000);
    return this.#stamp;
  }

  hasSeen({ source, number }: Serial): boolean {
    return number <= (this.#progress.get(source)?.number ?? 0);
  }

  markSeen(serial: Serial): void {
    if (!this.hasSeen(serial)) this.#setProgress(serial);
  }

  /**
   * Records that a new connection waits for the pending wills of its client id, so that the next owner of the slot
   * knows it too.
   */
  awaitWills(clientId: string, { at }: ConnectionRecord): void {
    for (const willId of this.#pendingWills.get(clientId) ?? []) {
      this.#setProgress({ source: toWaitSource(willId), number: at });
    }
  }

  /** Whether `awaitWills` has recorded that this connection waits for the will. */
  isAwaited(willId: string, { at }: ConnectionRecord): boolean {
    return this.#progress.get(toWaitSource(willId))?.number === at;
  }

  addJob(job: Job): void {
    const record = { serial: this.host.createJobId(this.slot), place: this.nextStamp(), job };
    this.write(keyPrefixes.job + serialToText(record.serial), encode(recordLayouts.job, record));
    this.#scheduleJob(record);
  }

  finishJob({ serial, job }: JobRecord): void {
    this.#jobCount -= 1;
    if (job.kind !== 'offline') this.#jobBytes -= job.message.length;
    this.write(keyPrefixes.job + serialToText(serial), undefined);
    if (job.kind !== 'publish' || job.willId === undefined) return;
    const clientId = findEndedClient(job) ?? '';
    const wills = this.#pendingWills.get(clientId);
    if (wills?.delete(job.willId) === true && wills.size === 0) this.#pendingWills.delete(clientId);
    this.#forgetProgress(toWaitSource(job.willId));
  }

  /**
   * True if something that began at `sinceMs` has reached `endMs`, even allowing for the uncertainty of the clock. Only
   * then may it be removed.
   */
  isOver(sinceMs: number, endMs: number): boolean {
    return endMs <= this.now && endMs <= this.now - (this.host.clockUncertaintyMs?.(sinceMs) ?? 0);
  }

  /**
   * True if a message has certainly expired. Its expiry was computed by another node's clock at an unknown time, so
   * `-Infinity` is passed as that time, which allows for the largest uncertainty.
   */
  hasExpired({ expiresAt }: { readonly expiresAt?: number | undefined }): boolean {
    return expiresAt !== undefined && this.isOver(-Infinity, expiresAt);
  }

  /** Forgets the sources that have been silent for `progressRetentionMs`. */
  sweep(): void {
    for (const [source, { at }] of this.#progress) {
      if (this.isOver(at, at + progressRetentionMs)) this.#forgetProgress(source);
    }
  }

  /** Removes and returns the effects since the last call, or `undefined` if there are none. */
  take(): SlotEffects | undefined {
    if (this.#stamp > this.#storedStamp) {
      this.#storedStamp = this.#stamp + stampsAhead;
      this.write(keyPrefixes.stamp, encode(recordLayouts.stamp, this.#storedStamp));
    }
    const effects = this.#effects;
    this.#effects = undefined;
    return effects;
  }

  #setProgress({ source, number }: Serial): void {
    const record = { number, at: this.now };
    this.#progress.set(source, record);
    this.write(keyPrefixes.progress + source, encode(recordLayouts.progress, record));
  }

  #forgetProgress(source: string): void {
    if (this.#progress.delete(source)) this.write(keyPrefixes.progress + source, undefined);
  }

  #scheduleJob(record: JobRecord): void {
    const { job } = record;
    this.#jobCount += 1;
    if (job.kind !== 'offline') this.#jobBytes += job.message.length;
    this.#pendingEffects().jobs.push(record);
    if (job.kind !== 'publish' || job.willId === undefined) return;
    const clientId = findEndedClient(job) ?? '';
    this.#pendingWills.set(clientId, (this.#pendingWills.get(clientId) ?? new Set<string>()).add(job.willId));
  }

  #pendingEffects(): SlotEffects {
    this.#effects ??= this.#postponed ?? { changes: new Map(), notices: [], jobs: [] };
    this.#postponed = undefined;
    return this.#effects;
  }
}

/** A change of one record. */
export interface SlotChange {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/**
 * Returns the changes as one write, or as several if they are too large, such as when hundreds of full queues end
 * together. New records then come before deletions and progress, so that a failure between two writes can duplicate a
 * message but not lose it.
 */
export function changesToWrites(changes: SlotEffects['changes']): SlotChange[][] {
  const all: SlotChange[] = [];
  let allSize = 0;
  changes.forEach((value, key) => {
    const change = { key, value };
    all.push(change);
    allSize += sizeOf(change);
  });
  if (allSize <= writeBytesMax) return [all];
  const writes: SlotChange[][] = [];
  // Starting at `Infinity` makes the first change open the first write.
  let size = Number.POSITIVE_INFINITY;
  for (const change of all.toSorted(
    (left, right) => Number(belongsInLastWrite(left)) - Number(belongsInLastWrite(right)),
  )) {
    size += sizeOf(change);
    if (size > writeBytesMax) {
      writes.push([]);
      size = sizeOf(change);
    }
    writes.at(-1)?.push(change);
  }
  return writes;
}

function sizeOf({ key, value }: SlotChange): number {
  return 64 + key.length * 3 + (value?.length ?? 0);
}

function belongsInLastWrite({ key, value }: SlotChange): boolean {
  return value === undefined || key.startsWith(keyPrefixes.progress);
}

/**
 * `awaitWills` stores a wait as a progress record, with this name as its source and the start time of the waiting
 * connection as its number.
 *
 * Such a record expires by itself. And when the two sides of a partition are merged, the higher number wins, which is
 * that of the later connection.
 */
function toWaitSource(willId: string): string {
  return `${willId} awaited`;
}

/** The id of the message that a command or a job carries. */
export function serialToText({ source, number }: Serial): string {
  return `${source}:${number.toString(36)}`;
}

/** Returns the client id, if the job announces the end of a connection: a will or an offline event. */
export function findEndedClient(job: Job): string | undefined {
  if (job.kind === 'offline') return job.clientId;
  return job.kind === 'publish' && job.willId !== undefined ? findPublisher(job.message) : undefined;
}

/** Returns the client id, if the job publishes a client's QoS 2 message. */
export function findQos2Sender(job: Job): string | undefined {
  return job.kind === 'publish' && job.willId === undefined ? findPublisher(job.message) : undefined;
}

/** How long a duplicate command is recognised. */
const progressRetentionMs = 3_600_000;
/**
 * Extra cost of a delivery record in `writtenBytes`. One message can create thousands of these short records, whose
 * size understates the work.
 */
const deliveryBytes = 256;
/**
 * How far the stored stamp runs ahead, so that a busy slot writes it only ten times a second. The next owner continues
 * from the stored value.
 */
const stampsAhead = 100_000;
const jobsMax = 65_536;
const jobBytesMax = 64 * 1024 * 1024;
const writeBytesMax = 14 * 1024 * 1024;
