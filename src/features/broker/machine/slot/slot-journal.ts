import { cutForLog } from '../../../../base/log-text.js';
import { type MonotonicMs, toMonotonicMs } from '../../../../base/clock.js';
import { sortInSlices } from '../../../../base/collections/sort-in-slices.js';
import type { Sliced } from '../../../../base/time/slices.js';
import type { Notice } from './commands.js';
import { decode, encode, type Layout } from './layout.js';
import {
  type ConnectionRecord,
  type Job,
  type JobRecord,
  keyMarks,
  type ProgressRecord,
  recordLayouts,
  type Serial,
} from './records.js';
import type { SlotHost } from './slot-host.js';
import { recordSteps, type SlotRecords } from './slot-records.js';
import { findPublisher } from './stored-message.js';

/** What a slot has done. The driver MUST store the changes in one step, and act on the rest only when they are confirmed. */
export interface SlotEffects {
  readonly changes: Map<string, Uint8Array | undefined>;
  /** `holdsBack`: the next connection of this client id waits until the notice has arrived. */
  readonly notices: { readonly node: string; readonly notice: Notice; readonly holdsBack?: string | undefined }[];
  readonly jobs: JobRecord[];
}

type RecordKind = keyof typeof keyMarks;
type VisitRecord<T> = (value: T, key: string) => void;

/** Collects the effects of a slot, and remembers which commands and jobs it has seen. */
export class SlotJournal {
  readonly slot: number;
  readonly host: SlotHost;
  /** The wall time. Sessions and messages in a slot use it as their clock, because they move between nodes. */
  now: MonotonicMs = toMonotonicMs(0);
  /** The time by which messages expire. */
  expiryNow: MonotonicMs = toMonotonicMs(0);
  readonly #progress = new Map<string, ProgressRecord>();
  /** By client id: the connections whose wills are open jobs. */
  readonly #wills = new Map<string, Set<string>>();
  #effects: SlotEffects | undefined;
  #stamp = 0;
  #storedStamp = 0;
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

  /** The changes that the driver has not taken yet. */
  get changeCount(): number {
    return this.#effects?.changes.size ?? 0;
  }

  /** The jobs that the driver has not taken yet. */
  get waitingJobs(): readonly JobRecord[] {
    return [...(this.#effects?.jobs ?? [])];
  }

  /** Too many jobs are open to accept another message as a job. */
  get isBusy(): boolean {
    return this.#jobCount >= jobsMax || this.#jobBytes >= jobBytesMax;
  }

  /** Takes its own records. Open jobs run again, in their order. */
  *load(records: SlotRecords): Sliced<void> {
    yield* this.read(records, 'stamp', recordLayouts.stamp, (stamp) => void (this.#stamp = stamp));
    this.#storedStamp = this.#stamp;
    yield* this.read(records, 'progress', recordLayouts.progress, ({ number, at }, source) => {
      // All nodes may have been off for long. Their jobs run again now and must be recognised.
      this.#progress.set(source, { number, at: Math.max(at, this.now - progressMs / 2) });
    });
    yield* this.readInOrder(records, 'job', recordLayouts.job, (job) => this.#run(job));
  }

  /** Visits the records of one kind, with their keys without the mark. Unreadable records are reported and stay as they are. */
  *read<T>(records: SlotRecords, kind: RecordKind, layout: Layout<T>, visit: VisitRecord<T>): Sliced<void> {
    for (const [key, bytes] of records.of(keyMarks[kind])) {
      const value = decode(layout, bytes);
      if (value === undefined) this.host.onUnreadable(`the record "${cutForLog(key)}" of slot ${this.slot}`, '');
      else visit(value, key.slice(1));
      if (records.isFull(recordSteps + key.length / 16)) yield;
    }
  }

  /** The same in the order of their places. */
  *readInOrder<T extends { readonly place: number }>(
    records: SlotRecords,
    kind: RecordKind,
    layout: Layout<T>,
    visit: VisitRecord<T>,
  ): Sliced<void> {
    const all: (readonly [T, string])[] = [];
    yield* this.read(records, kind, layout, (value, key) => void all.push([value, key]));
    const sorted = yield* sortInSlices(all, (left, right) => left[0].place - right[0].place, records.isFull);
    for (const [value, key] of sorted) {
      visit(value, key);
      if (records.isFull(recordSteps / 2)) yield;
    }
  }

  write(key: string, value: Uint8Array | undefined): void {
    this.host.writtenBytes += key.length + (value?.length ?? 0) + (key[0] === keyMarks.delivery ? deliveryBytes : 0);
    this.#open().changes.set(key, value);
  }

  notify(node: string, notice: Notice, holdsBack?: string): void {
    this.#open().notices.push({ node, notice, holdsBack });
  }

  /** A number that is higher than all earlier ones of the slot. It follows the time in microseconds, so that it also orders two sides of a partition. */
  nextStamp(): number {
    this.#stamp = Math.max(this.#stamp + 1, this.now * 1000);
    return this.#stamp;
  }

  hasSeen({ source, number }: Serial): boolean {
    return number <= (this.#progress.get(source)?.number ?? 0);
  }

  see(serial: Serial): void {
    if (!this.hasSeen(serial)) this.#setProgress(serial);
  }

  /** Stores that a new connection waits for the open wills of its client id, so that the next owner of the slot knows it too. */
  awaitWills(clientId: string, { at }: ConnectionRecord): void {
    for (const willId of this.#wills.get(clientId) ?? []) {
      this.#setProgress({ source: toWaitSource(willId), number: at });
    }
  }

  /** See `awaitWills`. */
  isAwaited(willId: string, { at }: ConnectionRecord): boolean {
    return this.#progress.get(toWaitSource(willId))?.number === at;
  }

  addJob(job: Job): void {
    const record = { serial: this.host.nameJob(this.slot), place: this.nextStamp(), job };
    this.write(keyMarks.job + serialToText(record.serial), encode(recordLayouts.job, record));
    this.#run(record);
  }

  finishJob({ serial, job }: JobRecord): void {
    this.#jobCount -= 1;
    if (job.kind !== 'offline') this.#jobBytes -= job.message.length;
    this.write(keyMarks.job + serialToText(serial), undefined);
    if (job.kind !== 'publish' || job.willId === undefined) return;
    const clientId = findEndedClient(job) ?? '';
    const wills = this.#wills.get(clientId);
    if (wills?.delete(job.willId) === true && wills.size === 0) this.#wills.delete(clientId);
    this.#forgetProgress(toWaitSource(job.willId));
  }

  /** True if something that began at `sinceMs` has reached `endMs`, also by the cautious time. Only then it may be removed. */
  isOver(sinceMs: number, endMs: number): boolean {
    return endMs <= this.now && endMs <= this.now - (this.host.doubtMs?.(sinceMs) ?? 0);
  }

  /** True if a message may be removed for its expiry. That comes from the clock of another node, so a stamp of the slot says nothing about it. */
  hasExpired({ expiresAt }: { readonly expiresAt?: number | undefined }): boolean {
    return expiresAt !== undefined && this.isOver(-Infinity, expiresAt);
  }

  /** Forgets sources that have been silent for long. */
  sweep(): void {
    for (const [source, { at }] of this.#progress) if (this.isOver(at, at + progressMs)) this.#forgetProgress(source);
  }

  /** The effects since the last call; `undefined` if there are none. */
  take(): SlotEffects | undefined {
    if (this.#stamp > this.#storedStamp) {
      this.#storedStamp = this.#stamp + stampsAhead;
      this.write(keyMarks.stamp, encode(recordLayouts.stamp, this.#storedStamp));
    }
    const effects = this.#effects;
    this.#effects = undefined;
    return effects;
  }

  #setProgress({ source, number }: Serial): void {
    const record = { number, at: this.now };
    this.#progress.set(source, record);
    this.write(keyMarks.progress + source, encode(recordLayouts.progress, record));
  }

  #forgetProgress(source: string): void {
    if (this.#progress.delete(source)) this.write(keyMarks.progress + source, undefined);
  }

  #run(record: JobRecord): void {
    const { job } = record;
    this.#jobCount += 1;
    if (job.kind !== 'offline') this.#jobBytes += job.message.length;
    this.#open().jobs.push(record);
    if (job.kind !== 'publish' || job.willId === undefined) return;
    const clientId = findEndedClient(job) ?? '';
    this.#wills.set(clientId, (this.#wills.get(clientId) ?? new Set<string>()).add(job.willId));
  }

  #open(): SlotEffects {
    return (this.#effects ??= { changes: new Map(), notices: [], jobs: [] });
  }
}

/** A change of one record. */
export interface SlotChange {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/**
 * The changes as one write, or as several if they are too large for one, such as when hundreds of full queues end together. Then the new records come first,
 * so that a failure between two writes can repeat a message but not lose it.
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
  let size = Number.POSITIVE_INFINITY;
  for (const change of all.toSorted((left, right) => Number(isLate(left)) - Number(isLate(right)))) {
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

function isLate({ key, value }: SlotChange): boolean {
  return value === undefined || key.startsWith(keyMarks.progress);
}

/** A record of progress, because earlier releases know and remove those, and a merge keeps that of the later connection. */
function toWaitSource(willId: string): string {
  return `${willId} awaited`;
}

/** The id of the message that a command or a job carries. */
export function serialToText({ source, number }: Serial): string {
  return `${source}:${number.toString(36)}`;
}

/** The client id, if the job tells of the end of a connection. */
export function findEndedClient(job: Job): string | undefined {
  if (job.kind === 'offline') return job.clientId;
  return job.kind === 'publish' && job.willId !== undefined ? findPublisher(job.message) : undefined;
}

/** The client id, if the job is a QoS 2 message of a client. */
export function findSender(job: Job): string | undefined {
  return job.kind === 'publish' && job.willId === undefined ? findPublisher(job.message) : undefined;
}

/** How long a repeated command is recognised. */
const progressMs = 3_600_000;
/** One message makes thousands of short records of deliveries. Each takes the time of this many more bytes. */
const deliveryBytes = 256;
/** The record of the stamp is this far ahead, so a busy slot writes it ten times a second. The next owner goes on from there. */
const stampsAhead = 100_000;
const jobsMax = 65_536;
const jobBytesMax = 64 * 1024 * 1024;
const writeBytesMax = 14 * 1024 * 1024;
