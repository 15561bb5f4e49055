import { cautiousMs } from '../../base/time/cautious-time.ts';
import { timestampSkewMsMax } from '../../base/time/clock-check.ts';
import type { LogWriter } from './machine/log-writer.ts';
import { type RetentionSegment, retainedFrom } from './machine/retention.ts';
import type { LogGrace, LogHold, LogRetention } from './log.ts';
import type { Segment, SegmentFiles } from './segment-files.ts';
import type { LogContext } from './storage-context.ts';

/** Minimum age at which a segment is rolled (writing continues in a new file), however small `ageMs` is. */
const rollAgeMsMin = 5000;
/**
 * Number of segments from which a log no longer starts new ones by age. Otherwise small files would pile up while a
 * reader prevents their deletion.
 */
const agedFilesMax = 32;
/**
 * The higher limit that applies during a grace period (see `RetentionManager`). Expired segments then stay on disk and
 * could reach `agedFilesMax`. All later records would go into one file, and none of them could expire before the
 * newest.
 */
const graceFilesMax = 1024;

/**
 * Applies retention limits and holds to one log: it advances the first readable sequence, and deletes the segments (the
 * log's files) before it. A hold protects the records from some sequence on, for example for a reader that still needs
 * them. To roll a segment means to continue in a new file.
 *
 * A grace period is the time after a limit was lowered in which the earlier limit still protects the data, so that a
 * mistake can be undone.
 *
 * Invariant: `keptFrom` is at most `first`. They differ only during a grace period, when the records between them are
 * hidden from readers but still on disk.
 */
export class RetentionManager {
  readonly #context: LogContext;
  readonly #files: SegmentFiles;
  readonly #retention: LogRetention;
  readonly #writer: Pick<LogWriter, 'storedNext'>;
  /** True if deleting a segment is deferred until the last segment is durable. */
  #isRemovalWaiting = false;
  #holds: Set<Hold> | undefined;
  /**
   * Time of the newest record in each segment that was rolled by age. The next segment's creation time is a poor
   * substitute, because it may be much later.
   */
  #newestMsBySegment: WeakMap<Segment, number> | undefined;
  #first: number;
  #firstRetained: number;
  #grace: LogGrace | undefined;
  #isFull = false;

  constructor(log: LogContext, first: number, writer: Pick<LogWriter, 'storedNext'>) {
    this.#context = log;
    this.#files = log.segments;
    this.#writer = writer;
    this.#retention = log.options.retention;
    this.#first = first;
    this.#firstRetained = first;
    this.#grace = log.options.findGrace?.();
  }

  /** Sequence of the oldest record that can be read. */
  get first(): number {
    return this.#first;
  }

  /**
   * Oldest retained sequence, at which the log begins when it is reopened. It is below `first` only during a grace
   * period.
   */
  get keptFrom(): number {
    return this.#firstRetained;
  }

  /** The limits of the grace period as of the last `applyLimits` or the opening, or `undefined` if there was none. */
  get grace(): LogGrace | undefined {
    return this.#grace;
  }

  /** True when the log has reached `bytesMax` and may delete nothing. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** True if a deferred deletion can now proceed, because the last segment is durable. */
  get isRemovalDue(): boolean {
    return this.#isRemovalWaiting && this.#isLastSegmentDurable();
  }

  hold(from: number): LogHold {
    this.#holds ??= new Set();
    const hold = new Hold(from, this.#holds);
    this.#holds.add(hold);
    return hold;
  }

  /** Discards the records before this sequence, except those that a hold needs. */
  trim(before: number): void {
    const grace = this.#context.options.findGrace?.();
    // During a grace period, trimmed records are only hidden, unless the period allows trimming and nothing is hidden
    // yet.
    const mayDeleteFiles = grace === undefined || (grace.allowsTrim && this.#firstRetained === this.#first);
    this.#advanceFirst(Math.min(before, this.heldFrom), mayDeleteFiles ? Infinity : this.#firstRetained);
  }

  /** Adjusts to a truncation. The log now ends before `next` or, if `isAhead`, has jumped ahead and begins there. */
  restart(next: number, isAhead: boolean): void {
    if (isAhead) this.#advanceFirst(next);
    else this.#first = Math.min(this.#first, next);
    this.#firstRetained = Math.min(this.#firstRetained, next);
  }

  /**
   * Decides whether to roll the last segment by age. Only whole files are deleted, so one may span only an eighth of
   * `ageMs`. If this returns true, later records MUST go to a new file. `newestMs` is the time of the newest record.
   */
  shouldRollByAge(next: number, newestMs: number): boolean {
    const { ageMs } = this.#retention;
    const last = this.#files.all.at(-1);
    if (ageMs === undefined || last === undefined || last.first >= next) return false;
    if (this.#files.all.length >= (this.#firstRetained < this.#first ? graceFilesMax : agedFilesMax)) return false;
    // Until the header has been read, use the newest record's time: the file is at least that old.
    const createdMs = this.#findCreatedMs(last) ?? (newestMs > 0 ? newestMs : Number.POSITIVE_INFINITY);
    // If the segment seems much newer than its newest record, the clock has jumped back. Its age is then meaningless,
    // so it is rolled now.
    const hasClockJumpedBack = newestMs > 0 && createdMs - newestMs > timestampSkewMsMax;
    if (!hasClockJumpedBack && this.#context.shared.clock.wallMs() - createdMs < Math.max(ageMs / 8, rollAgeMsMin)) {
      return false;
    }
    if (newestMs > 0) (this.#newestMsBySegment ??= new WeakMap()).set(last, newestMs);
    return true;
  }

  /** Applies the limits. `newestMs` is the time of the newest record, or 0 if unknown. */
  applyLimits(next: number, newestMs: number): void {
    const limits = this.#retention;
    const segments = this.#files.all;
    // The wall time minus its uncertainty, so that a clock that is ahead does not expire records early.
    const nowMs = cautiousMs(this.#context.shared.clock);
    const state = {
      segments: segments.map((segment, index) => this.#describeSegment(segment, segments[index + 1], newestMs)),
      first: this.#first,
      next,
      heldFrom: this.heldFrom,
      nowMs,
    };
    const grace = this.#context.options.findGrace?.();
    this.#grace = grace;
    // `graceFrom` is the oldest sequence that the earlier limit still protects. The new limits decide where reading
    // begins, unless the grace period keeps the protected records readable.
    const graceFrom = grace === undefined ? Infinity : retainedFrom(grace, { ...state, first: this.#firstRetained });
    const newFirst = Math.min(retainedFrom(limits, state), grace?.isReadable === true ? graceFrom : Infinity);
    // Only `bytesMax` deletes held records. A hold may point before the first record, but records that are already gone
    // must not be reported again.
    const neededFrom = Math.max(this.#first, state.heldFrom);
    if (newFirst > neededFrom) this.#reportDropped(neededFrom, newFirst);
    this.#advanceFirst(newFirst, graceFrom);
    this.#isFull =
      this.#files.bytes >= (limits.bytesMax ?? Number.POSITIVE_INFINITY) && limits.whenFull !== 'drop-oldest';
  }

  /** The lowest sequence that a hold needs, or `Infinity` if there is no hold. */
  get heldFrom(): number {
    let from = Number.POSITIVE_INFINITY;
    for (const hold of this.#holds ?? []) from = Math.min(from, hold.from);
    return from;
  }

  /**
   * Advances the first readable sequence, and deletes the files before it. Records from `graceFrom` on stay on disk;
   * `Infinity` means that no grace period protects any.
   */
  #advanceFirst(first: number, graceFrom = Infinity): void {
    this.#first = Math.max(this.#first, first);
    this.#firstRetained = Math.min(this.#first, graceFrom);
    const lastFirst = this.#files.all.at(-1)?.first ?? Number.POSITIVE_INFINITY;
    // Retain the previous segment until the last one is durable. If no file survived a crash, the log would restart at
    // 1 with a new id.
    this.#isRemovalWaiting = this.#firstRetained >= lastFirst && !this.#isLastSegmentDurable();
    this.#files.removeBefore(this.#isRemovalWaiting ? lastFirst - 1 : this.#firstRetained);
  }

  /**
   * Whether the last segment is durable enough that all older ones may be deleted. That is so once its file has been
   * synced.
   *
   * A log without an age limit does not wait for the sync if the file has a record that is stored with the log's
   * durability. A log with an age limit always waits: its older segments expire even when there is little traffic, so
   * it would often consist of a single unsynced file.
   */
  #isLastSegmentDurable(): boolean {
    const last = this.#files.all.at(-1);
    if (last?.lacksSync !== true) return true;
    return this.#retention.ageMs === undefined && last.first < this.#writer.storedNext;
  }

  /**
   * Describes a segment for `retainedFrom`. Its newest record is no newer than the next segment's creation time. For
   * the last segment, it is the log's newest record (`logNewestMs`).
   */
  #describeSegment(segment: Segment, next: Segment | undefined, logNewestMs: number): RetentionSegment {
    const { first, bytes } = segment;
    const lastMs = logNewestMs > 0 ? logNewestMs : undefined;
    const storedMs = next === undefined ? lastMs : (this.#newestMsBySegment?.get(segment) ?? this.#findCreatedMs(next));
    return { first, bytes, newestMs: storedMs };
  }

  /**
   * Returns the creation time of a segment, if its header is cached. Otherwise starts reading the header for a later
   * call.
   */
  #findCreatedMs(segment: Segment): number | undefined {
    const { head } = segment;
    if (head === undefined && this.#retention.ageMs !== undefined) {
      // Ignore errors: readers will report an unreadable header.
      void this.#files.readHeader(segment).catch(() => undefined);
    }
    return head?.kind === 'good' ? head.header.createdMs : undefined;
  }

  #reportDropped(from: number, next: number): void {
    this.#context.shared.metrics.droppedRecords.add(next - from);
    this.#context.options.onDropped?.(from, next);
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
