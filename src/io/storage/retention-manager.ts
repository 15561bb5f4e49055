import { cautiousMs } from '../../base/time/cautious-time.js';
import { lagMsMax } from '../../base/time/clock-check.js';
import type { LogWriter } from './machine/log-writer.js';
import { type KeptSegment, retainedFrom } from './machine/retention.js';
import type { LogGrace, LogHold, LogRetention } from './log.js';
import type { Segment, SegmentFiles } from './segment-files.js';
import type { LogContext } from './storage-context.js';

/** The shortest time for which a file takes records, however small `ageMs` is. */
const fileMsMin = 5000;
/** A log with this many files ends none for its age, because small files would pile up behind a hold. */
const agedFilesMax = 32;
/** The same during a grace period, whose hidden files must not keep later records from expiring. */
const graceFilesMax = 1024;

/** Decides which records of one log are kept: what holds need, and what retention allows. */
export class RetentionManager {
  readonly #log: LogContext;
  readonly #files: SegmentFiles;
  readonly #retention: LogRetention;
  readonly #writer: Pick<LogWriter, 'storedNext'>;
  #isRemovalWaiting = false;
  #holds: Set<Hold> | undefined;
  /** The time of the newest record in each file that was ended for its age. The next file may begin much later. */
  #endedMs: WeakMap<Segment, number> | undefined;
  #first: number;
  #keptFrom: number;
  #grace: LogGrace | undefined;
  #isFull = false;

  constructor(log: LogContext, first: number, writer: Pick<LogWriter, 'storedNext'>) {
    this.#log = log;
    this.#files = log.segments;
    this.#writer = writer;
    this.#retention = log.options.retention;
    this.#first = first;
    this.#keptFrom = first;
    this.#grace = log.options.findGrace?.();
  }

  /** Sequence of the oldest record that can be read. */
  get first(): number {
    return this.#first;
  }

  /** Where the next opening begins. It lies before `first` only during a grace period. */
  get keptFrom(): number {
    return this.#keptFrom;
  }

  /** See `Log.grace`. */
  get grace(): LogGrace | undefined {
    return this.#grace;
  }

  /** True when the log has reached `bytesMax` and may delete nothing. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** True if a file has only waited for the last one, which is safe now. */
  get isRemovalDue(): boolean {
    return this.#isRemovalWaiting && this.#isLastFileSafe();
  }

  hold(from: number): LogHold {
    this.#holds ??= new Set();
    const hold = new Hold(from, this.#holds);
    this.#holds.add(hold);
    return hold;
  }

  /** Gives up what comes before this sequence and nobody holds. */
  trim(before: number): void {
    const grace = this.#log.options.findGrace?.();
    const deletes = grace === undefined || (grace.allowsTrim && this.#keptFrom === this.#first);
    this.#moveTo(Math.min(before, this.heldFrom), deletes ? Infinity : this.#keptFrom);
  }

  /** The log's end was cut: it ends before `next`, or begins there when it jumped ahead. */
  restart(next: number, isAhead: boolean): void {
    if (isAhead) this.#moveTo(next);
    else this.#first = Math.min(this.#first, next);
    this.#keptFrom = Math.min(this.#keptFrom, next);
  }

  /**
   * Files are deleted whole, so the records of one file may span only an eighth of `ageMs`. If this returns true, later records MUST go to a new
   * file. `newestMs` is the time of the newest record.
   */
  endsOldFile(next: number, newestMs: number): boolean {
    const { ageMs } = this.#retention;
    const last = this.#files.all.at(-1);
    if (ageMs === undefined || last === undefined || last.first >= next) return false;
    if (this.#files.all.length >= (this.#keptFrom < this.#first ? graceFilesMax : agedFilesMax)) return false;
    // A file is at least as old as its newest record. That time is used until its header is read.
    const createdMs = this.#findCreatedMs(last) ?? (newestMs > 0 ? newestMs : Number.POSITIVE_INFINITY);
    const hasGoneBack = newestMs > 0 && createdMs - newestMs > lagMsMax;
    if (!hasGoneBack && this.#log.shared.clock.wallMs() - createdMs < Math.max(ageMs / 8, fileMsMin)) return false;
    if (newestMs > 0) (this.#endedMs ??= new WeakMap()).set(last, newestMs);
    return true;
  }

  /** Applies the limits. `isSpaceShort`: the disk is nearly full, so what may be dropped is dropped. `newestMs` is 0 if it is unknown. */
  retain(next: number, isSpaceShort: boolean, newestMs: number): void {
    const limits = this.#retention;
    const segments = this.#files.all;
    const nowMs = cautiousMs(this.#log.shared.clock);
    const state = {
      segments: segments.map((segment, index) => this.#toKept(segment, segments[index + 1], newestMs)),
      first: this.#first,
      next,
      heldFrom: this.heldFrom,
      nowMs,
    };
    const grace = this.#log.options.findGrace?.();
    this.#grace = grace;
    const graceFrom = grace === undefined ? Infinity : retainedFrom(grace, { ...state, first: this.#keptFrom });
    let from = Math.min(retainedFrom(limits, state), grace?.isReadable === true ? graceFrom : Infinity);
    // A hold may lie before the first record.
    const neededFrom = Math.max(this.#first, Math.min(from, state.heldFrom));
    // One file at a time: the next look at the disk says whether more has to go.
    const second = segments[1]?.first ?? from;
    if (isSpaceShort && second > from && this.#mayDrop(second)) from = second;
    if (from > neededFrom) this.#reportDropped(neededFrom, from);
    this.#moveTo(from, graceFrom);
    this.#isFull =
      this.#files.bytes >= (limits.bytesMax ?? Number.POSITIVE_INFINITY) && limits.whenFull !== 'drop-oldest';
  }

  /** The first sequence that a hold needs; infinity without one. */
  get heldFrom(): number {
    let from = Number.POSITIVE_INFINITY;
    for (const hold of this.#holds ?? []) from = Math.min(from, hold.from);
    return from;
  }

  #mayDrop(next: number): boolean {
    const { options, shared } = this.#log;
    return this.#retention.whenFull === 'drop-oldest' && options.mayDrop?.(next, shared.disk.isFull) !== false;
  }

  #moveTo(first: number, graceFrom = Infinity): void {
    this.#first = Math.max(this.#first, first);
    this.#keptFrom = Math.min(this.#first, graceFrom);
    const lastFirst = this.#files.all.at(-1)?.first ?? Number.POSITIVE_INFINITY;
    // Without a file that survives a crash, the log would begin again at 1 and with another id.
    this.#isRemovalWaiting = this.#keptFrom >= lastFirst && !this.#isLastFileSafe();
    this.#files.removeBefore(this.#isRemovalWaiting ? lastFirst - 1 : this.#keptFrom);
  }

  /** With an age limit, even a slow log often has all its records in a new file. So that file needs a sync, whatever the durability. */
  #isLastFileSafe(): boolean {
    const last = this.#files.all.at(-1);
    if (last?.lacksSync !== true) return true;
    return this.#retention.ageMs === undefined && last.first < this.#writer.storedNext;
  }

  /** A segment's newest record is older than the next segment. That of the last segment is the newest of the log. */
  #toKept(segment: Segment, next: Segment | undefined, logMs: number): KeptSegment {
    const { first, bytes } = segment;
    const lastMs = logMs > 0 ? logMs : undefined;
    const storedMs = next === undefined ? lastMs : (this.#endedMs?.get(segment) ?? this.#findCreatedMs(next));
    return { first, bytes, newestMs: storedMs };
  }

  /** The header is read when it is needed first. */
  #findCreatedMs(segment: Segment): number | undefined {
    const { head } = segment;
    if (head === undefined && this.#retention.ageMs !== undefined) {
      // Known at the next look; a header that cannot be read is found by readers.
      void this.#files.head(segment).catch(() => undefined);
    }
    return head?.kind === 'good' ? head.header.createdMs : undefined;
  }

  #reportDropped(from: number, next: number): void {
    this.#log.shared.metrics.droppedRecords.add(next - from);
    this.#log.shared.logger.error('a log is full: records were deleted that somebody still needed', {
      log: this.#log.name,
      from,
      next,
    });
    this.#log.options.onDropped?.(from, next);
  }
}

class Hold implements LogHold {
  readonly #all: Set<Hold>;
  #from: number;

  constructor(from: number, all: Set<Hold>) {
    this.#from = from;
    this.#all = all;
  }

  get from(): number {
    return this.#from;
  }

  move(from: number): void {
    this.#from = Math.max(this.#from, from);
  }

  release(): void {
    this.#all.delete(this);
  }
}
