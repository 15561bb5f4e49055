/**
 * Finds where a log ends after a crash. `openLog` scans each of the last segments (the log's files) with a
 * `SegmentScan`, and `findLogEnd` combines the results. Both also report the highest generation, the latest leader term
 * and the time of the newest batch that they found, because the log continues from those.
 */
import { batchFlags } from './layout.ts';
import type { FileWindow, SegmentWalk } from './segment-walk.ts';

/** A range of sequences from `first` up to, but not including, `next`. Used for unreadable records. */
export interface SequenceRange {
  readonly first: number;
  readonly next: number;
}

/** The result of scanning one segment during recovery. */
export interface SegmentScanResult {
  readonly first: number;
  /** The first sequence of the next segment. */
  readonly limit: number;
  /** The sequence after the last readable record. */
  readonly next: number;
  readonly hasRecords: boolean;
  readonly gaps: readonly SequenceRange[];
  /** All records before this sequence are known to have been synced. */
  readonly synced: number;
  readonly generation: number;
  readonly term: number;
  readonly timeMs: number;
  /**
   * True if some records were copied from another log. They carry that log's timestamps, so `timeMs` does not say when
   * they were stored here.
   */
  readonly hasCopiedRecords?: boolean;
  /**
   * The latest timestamp from this node's own clock: that of the file's header, of a closing mark (the entry that a
   * clean close appends), or of a batch that was not copied from another log.
   */
  readonly lastLocalTimeMs?: number;
  /** Number of bytes after the last readable batch. */
  readonly trailingBytes: number;
}

/** Scans a segment to its end, and summarizes it as a `SegmentScanResult`. */
export class SegmentScan {
  readonly #walk: SegmentWalk;
  readonly #range: SequenceRange;
  readonly #createdMs: number;
  readonly #gaps: SequenceRange[] = [];
  #hasRecords = false;
  #hasCopiedRecords = false;

  /**
   * `range` runs from the segment's first sequence to that of the next segment. `createdMs` is 0 if the header is
   * unreadable.
   */
  constructor(walk: SegmentWalk, range: SequenceRange, createdMs: number) {
    this.#walk = walk;
    this.#range = range;
    this.#createdMs = createdMs;
  }

  /**
   * Continues the scan. Returns true at the end of the segment, or false if it needs another window, starting at
   * `walk.at`.
   */
  feed(window: FileWindow): boolean {
    const walk = this.#walk;
    for (;;) {
      const step = walk.step(window);
      if (step === 'end') return true;
      if (step === 'more') return false;
      if (step === 'gap') {
        this.#gaps.push({ first: walk.gapFrom, next: walk.expected });
        continue;
      }
      this.#hasRecords = true;
      this.#hasCopiedRecords ||= (walk.header.flags & batchFlags.origin) !== 0;
    }
  }

  finish(fileBytes: number): SegmentScanResult {
    const { expected, life: generation, term, timeMs, lastLocalTimeMs, goodEnd: validEndOffset, synced } = this.#walk;
    const { first, next: limit } = this.#range;
    return {
      first,
      limit,
      next: Math.min(expected, limit),
      hasRecords: this.#hasRecords,
      hasCopiedRecords: this.#hasCopiedRecords,
      lastLocalTimeMs: Math.max(lastLocalTimeMs, this.#createdMs),
      gaps: this.#gaps,
      synced,
      generation,
      term,
      timeMs,
      // The difference is negative if the file ends within its header. That must count as unreadable bytes too, because
      // nothing can be appended to such a file.
      trailingBytes: Math.abs(fileBytes - validEndOffset),
    };
  }
}

/** Whether this segment proves that all older ones were synced completely, so that they need not be scanned. */
export function confirmsOlder(end: SegmentScanResult): boolean {
  return end.hasRecords && end.synced >= end.first;
}

/** Where a log ends, and any corruption that was found near its end. */
export interface LogEnd {
  /** The sequence that the next record gets. */
  readonly next: number;
  readonly generation: number;
  readonly term: number;
  readonly timeMs: number;
  /** The latest stored timestamp that came from this node's own clock, and not from a copied record. */
  readonly lastLocalTimeMs: number;
  /** All records before this sequence are known to be on disk. */
  readonly syncedNext: number;
  /** Number of unreadable bytes after the end, from a torn write or corruption. */
  readonly lostBytes: number;
  /** True if records can be appended to the last file, because nothing unreadable follows in it. */
  readonly canContinue: boolean;
  /** Corrupt ranges before the end. */
  readonly corruptRanges: readonly SequenceRange[];
  /** See `Log.tailHoleAt`. */
  readonly tailHoleAt: number | undefined;
}

/**
 * Finds the end of a log from the scans of its last segments, oldest first.
 *
 * After a power failure, unsynced writes may have reached the disk partially and in any order. Each batch records what
 * had been synced when it was written, so a gap in the unsynced tail can be distinguished from other corruption. With
 * `cutsUnsynced`, the log is truncated at such a gap: its records depend on each other, so it must not expose later
 * changes without earlier ones. Other logs retain whatever is readable, because nothing records the sync of the
 * last write, so the gap may also be corruption before acknowledged records.
 */
export function findLogEnd(scans: readonly SegmentScanResult[], cutsUnsynced: boolean): LogEnd {
  const lastWithRecords = Math.max(
    0,
    scans.findLastIndex(({ hasRecords }) => hasRecords),
  );
  // If a segment ends before the next one begins, the sequences in between are a gap too.
  const gaps = scans.slice(0, lastWithRecords + 1).flatMap((end, index) => {
    const lacksLastRecords = index < lastWithRecords && end.next < end.limit;
    return lacksLastRecords ? end.gaps.concat({ first: end.next, next: end.limit }) : end.gaps;
  });
  const synced = Math.max(...scans.map((end) => end.synced));
  const tailGap = gaps.find((gap) => gap.next > synced);
  const truncatingGap = cutsUnsynced ? tailGap : undefined;
  // A gap may begin before `synced` and reach beyond it. The log is then truncated at `synced`, and the synced part of
  // the gap stays as ordinary corruption. Leaving the whole gap in place is no option: readers would see the records
  // after it, and the next open could still cut those off.
  const next =
    truncatingGap === undefined ? (scans[lastWithRecords]?.next ?? 1) : Math.max(truncatingGap.first, synced);
  const trailingBytes = scans.slice(lastWithRecords).reduce((sum, end) => sum + end.trailingBytes, 0);
  const last = scans.at(-1);
  return {
    next,
    generation: Math.max(...scans.map((end) => end.generation)),
    term: Math.max(...scans.map((end) => end.term)),
    timeMs: Math.max(...scans.map((end) => end.timeMs)),
    lastLocalTimeMs: Math.max(...scans.map((end) => end.lastLocalTimeMs ?? 0)),
    syncedNext: Math.min(synced, next),
    // A truncation must be reported as a loss even if no unreadable bytes follow the last batch, hence at least 1.
    lostBytes: truncatingGap === undefined ? trailingBytes : Math.max(1, trailingBytes),
    canContinue: truncatingGap === undefined && trailingBytes === 0 && last?.next === next,
    corruptRanges: gaps.filter(({ first }) => first < next),
    tailHoleAt: cutsUnsynced || tailGap === undefined ? undefined : Math.max(tailGap.first, synced),
  };
}
