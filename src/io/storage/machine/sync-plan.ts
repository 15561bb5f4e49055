import type { WriterSegment } from './writer-segment.ts';

/**
 * Tracks for `LogWriter` which segments (files) of a log need an `fsync`, and up to which sequence the log is durable.
 * Segments are synced in order, one at a time.
 */
export class SyncPlan {
  #unsynced: WriterSegment[] = [];
  #syncingSegment: WriterSegment | undefined;
  /** The end of the records that the running sync covers. */
  #syncingUpTo = 0;
  #syncedNext: number;

  constructor(syncedNext: number) {
    this.#syncedNext = syncedNext;
  }

  /** All records before this sequence survive a power failure. */
  get syncedNext(): number {
    return this.#syncedNext;
  }

  get isRunning(): boolean {
    return this.#syncingSegment !== undefined;
  }

  /** Records that the segment has been written up to `next`. */
  add(segment: WriterSegment, next: number): void {
    segment.next = next;
    if (!this.#unsynced.includes(segment)) this.#unsynced.push(segment);
  }

  has(segment: WriterSegment): boolean {
    return this.#unsynced.includes(segment);
  }

  /**
   * Starts a sync of the oldest unsynced segment and returns it. Returns `undefined` if there is none, or a sync is
   * running.
   */
  begin(): WriterSegment | undefined {
    const segment = this.#unsynced[0];
    if (this.#syncingSegment !== undefined || segment === undefined) return undefined;
    this.#syncingSegment = segment;
    this.#syncingUpTo = segment.next;
    return segment;
  }

  /** Completes the running sync. Returns its segment if that has no unsynced writes left. */
  finish(): WriterSegment | undefined {
    const segment = this.#syncingSegment;
    this.#syncingSegment = undefined;
    this.#syncedNext = Math.max(this.#syncedNext, this.#syncingUpTo);
    // If the segment was written to during the sync, it needs another one.
    if (segment === undefined || segment.next !== this.#syncingUpTo) return undefined;
    this.#forget(segment);
    return segment;
  }

  /** Abandons the running sync, which is never retried, and returns its segment. */
  fail(): WriterSegment | undefined {
    const segment = this.#syncingSegment;
    this.#syncingSegment = undefined;
    if (segment !== undefined) this.#forget(segment);
    return segment;
  }

  /**
   * Called when the records from `first` on will be rewritten elsewhere. Returns the segments that no longer need a
   * sync. The others need one only for their older records.
   */
  cut(first: number): readonly WriterSegment[] {
    // A segment needs no sync if all its records will be rewritten, or if everything before `first` is synced already.
    const obsolete = this.#unsynced.filter((segment) => segment.first >= first || first <= this.#syncedNext);
    this.#unsynced = this.#unsynced.filter((segment) => !obsolete.includes(segment));
    for (const segment of this.#unsynced) segment.next = Math.min(segment.next, first);
    return obsolete;
  }

  /** Treats the records before `next` as synced, after their possible loss has been reported. */
  skipTo(next: number): void {
    this.#syncedNext = Math.max(this.#syncedNext, next);
  }

  reset(syncedNext: number): void {
    this.#unsynced = [];
    this.#syncedNext = syncedNext;
  }

  #forget(segment: WriterSegment): void {
    this.#unsynced = this.#unsynced.filter((one) => one !== segment);
  }
}
