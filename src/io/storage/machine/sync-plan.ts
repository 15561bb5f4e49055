import type { WriterSegment } from './writer-segment.js';

/** Which segments need a sync, and how far records survive a power failure. Segments are synced in order, one at a time. */
export class SyncPlan {
  #unsynced: WriterSegment[] = [];
  #running: WriterSegment | undefined;
  #runningTo = 0;
  #syncedNext: number;

  constructor(syncedNext: number) {
    this.#syncedNext = syncedNext;
  }

  /** Everything before this one survives a power failure. */
  get syncedNext(): number {
    return this.#syncedNext;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Records before `next` were written to the segment. */
  add(segment: WriterSegment, next: number): void {
    segment.next = next;
    if (!this.#unsynced.includes(segment)) this.#unsynced.push(segment);
  }

  has(segment: WriterSegment): boolean {
    return this.#unsynced.includes(segment);
  }

  /** Begins a sync of the oldest segment that needs one; `undefined` when none does or one is running. */
  begin(): WriterSegment | undefined {
    const segment = this.#unsynced[0];
    if (this.#running !== undefined || segment === undefined) return undefined;
    this.#running = segment;
    this.#runningTo = segment.next;
    return segment;
  }

  /** The sync is over. Returns its segment when everything written to it is safe now. */
  finish(): WriterSegment | undefined {
    const segment = this.#running;
    this.#running = undefined;
    this.#syncedNext = Math.max(this.#syncedNext, this.#runningTo);
    if (segment === undefined || segment.next !== this.#runningTo) return undefined;
    this.#forget(segment);
    return segment;
  }

  /** The sync failed, and is never repeated. Returns its segment. */
  fail(): WriterSegment | undefined {
    const segment = this.#running;
    this.#running = undefined;
    if (segment !== undefined) this.#forget(segment);
    return segment;
  }

  /**
   * Records from `first` on are written again elsewhere. Returns the segments that need no sync any more; the others have older records,
   * and only those count.
   */
  cut(first: number): readonly WriterSegment[] {
    const left = this.#unsynced.filter((segment) => segment.first >= first || first <= this.#syncedNext);
    this.#unsynced = this.#unsynced.filter((segment) => !left.includes(segment));
    for (const segment of this.#unsynced) segment.next = Math.min(segment.next, first);
    return left;
  }

  /** Counts what comes before this sequence as done, because its loss was reported. */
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
