import { batchFlags } from './layout.js';
import type { FileWindow, SegmentWalk } from './segment-walk.js';

/** Records that cannot be read, by their sequences. */
export interface SequenceRange {
  readonly first: number;
  readonly next: number;
}

/** What a walk through one segment found. */
export interface SegmentEnd {
  readonly first: number;
  /** The first sequence of the next segment. */
  readonly limit: number;
  /** The sequence after the last readable record. */
  readonly next: number;
  readonly hasRecords: boolean;
  readonly gaps: readonly SequenceRange[];
  /** Everything before this sequence is known to have been synced. */
  readonly synced: number;
  readonly life: number;
  readonly term: number;
  readonly timeMs: number;
  /** Some records came from another log. They have its times, so `timeMs` does not say when they were stored here. */
  readonly hasOrigins?: boolean;
  /** The latest time that did not come from another log: that of the file's header, a mark or a batch. */
  readonly ownMs?: number;
  /** Bytes behind the last readable batch. */
  readonly restBytes: number;
}

/** Reads a segment to its end. */
export class SegmentSearch {
  readonly #walk: SegmentWalk;
  readonly #range: SequenceRange;
  readonly #createdMs: number;
  readonly #gaps: SequenceRange[] = [];
  #hasRecords = false;
  #hasOrigins = false;

  /** `range`: from the first sequence of the segment to that of the next one. `createdMs` is 0 without a header. */
  constructor(walk: SegmentWalk, range: SequenceRange, createdMs: number) {
    this.#walk = walk;
    this.#range = range;
    this.#createdMs = createdMs;
  }

  /** Reads on. True at the end of the segment; false when the window must hold more, from `walk.at` on. */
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
      this.#hasOrigins ||= (walk.header.flags & batchFlags.origin) !== 0;
    }
  }

  finish(fileBytes: number): SegmentEnd {
    const { expected, life, term, timeMs, ownMs, goodEnd, synced } = this.#walk;
    const { first, next: limit } = this.#range;
    return {
      first,
      limit,
      next: Math.min(expected, limit),
      hasRecords: this.#hasRecords,
      hasOrigins: this.#hasOrigins,
      ownMs: Math.max(ownMs, this.#createdMs),
      gaps: this.#gaps,
      synced,
      life,
      term,
      timeMs,
      // A file that ends within its header cannot be continued either.
      restBytes: Math.abs(fileBytes - goodEnd),
    };
  }
}

/** Says whether the segments before this one can be left out of the search: all they hold was synced, so it is complete. */
export function confirmsOlder(end: SegmentEnd): boolean {
  return end.hasRecords && end.synced >= end.first;
}

/** Where a log ends, and what is wrong there. */
export interface LogEnd {
  /** The sequence that the next record gets. */
  readonly next: number;
  readonly life: number;
  readonly term: number;
  readonly timeMs: number;
  /** See `SegmentEnd.ownMs`. */
  readonly ownMs: number;
  /** Everything before this sequence is known to be on the disk. */
  readonly synced: number;
  /** Unreadable bytes behind the end: a write that was not finished, or damage. */
  readonly lostBytes: number;
  /** True when the last file can be continued, because nothing unreadable follows in it. */
  readonly canContinue: boolean;
  /** Damage in front of the end. */
  readonly damaged: readonly SequenceRange[];
}

/**
 * Finds the end of a log in its last segments, oldest first.
 *
 * After a power failure, writes that were not synced may be there in part and in any order. Each batch says what had been synced when it was
 * written, so damage behind which nothing was synced can be told from other damage. A log whose records build on each other is cut there
 * (`cutsUnsynced`), or it would show later changes without earlier ones. Others keep what is readable.
 */
export function findLogEnd(ends: readonly SegmentEnd[], cutsUnsynced: boolean): LogEnd {
  const lastIndex = Math.max(
    0,
    ends.findLastIndex(({ hasRecords }) => hasRecords),
  );
  const gaps = ends.slice(0, lastIndex + 1).flatMap((end, index) => {
    const isShort = index < lastIndex && end.next < end.limit;
    return isShort ? end.gaps.concat({ first: end.next, next: end.limit }) : end.gaps;
  });
  const synced = Math.max(...ends.map((end) => end.synced));
  const cut = cutsUnsynced ? gaps.find((gap) => gap.next > synced) : undefined;
  // A gap may begin in what was synced. Its rest is cut now, or the next opening would cut records that this one has shown.
  const next = cut === undefined ? (ends[lastIndex]?.next ?? 1) : Math.max(cut.first, synced);
  const restBytes = ends.slice(lastIndex).reduce((sum, end) => sum + end.restBytes, 0);
  const last = ends.at(-1);
  return {
    next,
    life: Math.max(...ends.map((end) => end.life)),
    term: Math.max(...ends.map((end) => end.term)),
    timeMs: Math.max(...ends.map((end) => end.timeMs)),
    ownMs: Math.max(...ends.map((end) => end.ownMs ?? 0)),
    synced: Math.min(synced, next),
    lostBytes: cut === undefined ? restBytes : Math.max(1, restBytes),
    canContinue: cut === undefined && restBytes === 0 && last?.next === next,
    damaged: gaps.filter(({ first }) => first < next),
  };
}
