import { must } from '../../../base/assert.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';

import { createSharedYield } from '../../../base/time/turns.ts';
import { cautiousMs, dueNowMs } from '../../../base/time/cautious-time.ts';
import { smallFileBytes } from '../../../state/streams/api/engine.ts';
import { DeviceSearch } from './device-search.ts';
import { FailureTracker } from './failure-tracker.ts';
import { flushData, flushNames, type FlushParts } from './flush.ts';
import type { LeaderParts } from './leader-parts.ts';
import { Ledger, type Work } from './ledger.ts';
import { DeviceList } from './machine/device-list.ts';
import { FreshData } from './fresh-data.ts';
import {
  type ByShelf,
  dayOf,
  gapOfNames,
  type HistoryGap,
  type InboxPosition,
  isGapOfNames,
  joinGaps,
  type Manifest,
  noDay,
  type Table,
  tablesToRuns,
} from './machine/manifest.ts';
import {
  findNeededBytes,
  firstRetainedDay,
  isPastRetention,
  type Job,
  type HistoryRetention,
  planJob,
} from './machine/plan-job.ts';
import { PageStore } from './page-store.ts';
import { checkGoneDays, DeviceRewriter, devicesOfRewrite, type Rewrite } from './rewrite-device.ts';
import { HeadroomGuard } from './headroom-guard.ts';
import { RunCursor, wholeRun } from './run-cursor.ts';
import { type JobParts, runJob } from './run-job.ts';
import { StoreView } from './store-view.ts';
import { measureWrites, type WriterParts } from './table-writer.ts';

/** Time slice of compaction. Longer than that of queries, because compaction must keep up on a busy node. */
const sliceMs = 4;

/** The state for which a job was planned. */
type Planned = Pick<JobParts, 'view' | 'keepMs' | 'nowMs'>;

/**
 * Holds the data of an embedded history on its leader node, and compacts it as in an LSM tree. `HistoryLeader` owns it,
 * and `InboxReader` feeds it from the *inbox*, the stream that records the reports of devices.
 *
 * Inbox records collect in the `active` buffer. `freeze` makes that the frozen buffer, which a *flush* writes to disk
 * as *tables*. A table is an immutable, sorted list of pages, and each page is a stream record. The *manifest* lists
 * all tables, and its `rank` counts the flushes. Any change takes effect when the `Ledger` commits a new manifest.
 *
 * Apart from flushes, there are three kinds of work:
 * - *Jobs*, chosen by `planJob`, merge, move and expire tables. A job that *settles* a past day moves its data to
 *   long-term storage and writes hourly summaries. The jobs of an *erasure* copy all tables, so that no file retains
 *   data of removed devices.
 * - A *rewrite* corrects the data of one device.
 * - A *trim* deletes the pages that the manifest no longer lists.
 *
 * Invariants:
 * - At most one buffer is frozen, and it stays visible to queries until its flush is committed.
 * - One flush and several jobs can run concurrently. A rewrite runs alone.
 * - If the ledger had to repair the manifest (`isStored` is false), that is committed before any flush or job.
 * - Flushes and jobs check for disk space before they write, and are retried with backoff if they fail.
 * - The errors `conflict` and `not-found` mean that another leader has committed or a stream was removed. They end this
 *   leader through `onReplaced`.
 */
export class Compactor {
  readonly devices: DeviceList = new DeviceList();
  /** Notified whenever a flush, job, rewrite or trim ends. */
  readonly changes: Listeners<void> = new Listeners();
  readonly #parts: LeaderParts;
  readonly #ledger: Ledger;
  readonly #pages: PageStore;
  /** Checks and reserves (claims) disk space before work writes. */
  readonly #diskSpace: HeadroomGuard;
  /** Bytes to claim on the next attempt of a job that ran out of space halfway, keyed by the job's first table. */
  readonly #retryClaimBytes = new WeakMap<Table, number>();
  /**
   * Results of dry runs that measured how many bytes it takes to settle a day, keyed by the job's first table. A result
   * is valid while the job has the same number of tables.
   */
  readonly #dryRunSizes = new WeakMap<Table, { readonly tables: number; readonly bytes: number }>();
  readonly #leaderEnded: CancelToken;
  readonly #onReplaced: (error: unknown) => void;
  readonly #yield: () => Promise<void>;
  readonly #jobs = new Set<Job>();
  #active = new FreshData();
  /**
   * The buffer that is being flushed, and the inbox position that it reaches. `firstRetainedDay` is the first retained
   * day at the time of freezing, or `undefined` if the inbox had not been read by then.
   */
  #frozen:
    | { readonly data: FreshData; readonly inboxPosition: InboxPosition; readonly firstRetainedDay: number | undefined }
    | undefined;
  /**
   * The first retained day at the time when the last flushed buffer was frozen. If it has not changed since, no day has
   * expired meanwhile, so `isExpiryBlocked` need not search the buffers.
   */
  #lastFlushRetainedDay: number | undefined;
  /** Size of the tables that `#frozen` will become, once a dry run has measured it. */
  #frozenBytes: number | undefined;
  #isFlushing = false;
  #isTrimming = false;
  /** True during a rewrite. No flush or job starts meanwhile. */
  #isRewriting = false;
  /** The revision of `devices` that the last flush stored. */
  #storedDevicesRevision = 0;
  /** Rebuilds the device list. Set from the loss of the list until the rebuilt one is committed. */
  #deviceSearch: DeviceSearch | undefined;
  readonly #flushFailures: FailureTracker;
  readonly #jobFailures: FailureTracker;
  /** Number of callers that wait for a full compaction. While there are any, jobs run without their normal delays. */
  fullCompactionWaiters = 0;
  /**
   * Set if a requested full compaction was refused for lack of disk space. It then runs as soon as there is space, up
   * to this sequence of the inbox.
   */
  fullCompactionDueUntil: number | undefined;
  /** True once the records that were in the inbox when this leader started have been read. */
  hasReadInbox = false;
  /** Number of erasures that this leader has completed. */
  erasures = 0;
  /** Number of data losses found since this leader started. */
  losses = 0;

  constructor(parts: LeaderParts, ledger: Ledger, end: CancelToken, onReplaced: (error: unknown) => void) {
    this.#parts = parts;
    this.#ledger = ledger;
    this.#leaderEnded = end;
    this.#onReplaced = onReplaced;
    this.#yield = createSharedYield(parts.clock, sliceMs);
    this.#flushFailures = new FailureTracker(parts, 'compaction');
    this.#jobFailures = new FailureTracker(parts, 'merging and erasure');
    this.#diskSpace = new HeadroomGuard(parts, async () => {
      const { hasReplacedPages } = ledger;
      await ledger.trim(true);
      return hasReplacedPages;
    });
    this.#pages = new PageStore({
      streams: parts.streams,
      ids: ledger.manifest.ids,
      clock: parts.clock,
      onReplaced,
      cacheBytes: parts.sizes.cacheBytes,
      onRead: (bytes) => parts.metrics.readBytes.add(bytes),
      // The `space` of a table is its kind of data. A table of `names` stores the device list.
      onLost: (gap, reason, { space }) =>
        this.reportLoss(space === 'names' ? gapOfNames(ledger.manifest) : gap, reason),
    });
    end.listen(() => {
      this.#flushFailures.clear();
      this.#jobFailures.clear();
    });
  }

  /** The buffer that receives inbox records. */
  get active(): FreshData {
    return this.#active;
  }

  /** The last error of a flush or a job, until that kind of work succeeds again. */
  get lastError(): unknown {
    return this.#flushFailures.last ?? this.#jobFailures.last;
  }

  /** True while flushes fail. The inbox may then never be read to its end. */
  get cannotFlush(): boolean {
    return this.#flushFailures.last !== undefined;
  }

  /** True while records before `fullCompactionDueUntil` are not yet in a table. */
  get hasDeferredFlush(): boolean {
    return this.#ledger.manifest.inboxNext < (this.fullCompactionDueUntil ?? 0);
  }

  /** True while the rebuilt device list is not yet in a table. */
  get hasUnstoredNames(): boolean {
    return this.#deviceSearch?.isDone === true;
  }

  /** True while a flush or a job waits for disk space. */
  get isOutOfSpace(): boolean {
    return this.#flushFailures.isOutOfSpace || this.#jobFailures.isOutOfSpace;
  }

  /** Number of flushes and jobs that have failed for lack of space. */
  get diskFullCount(): number {
    return this.#flushFailures.diskFullCount + this.#jobFailures.diskFullCount;
  }

  get canFreeze(): boolean {
    return this.#frozen === undefined;
  }

  /**
   * True while a buffer in memory has readings of a day that is due to expire. Expiry must wait until those late
   * readings are flushed, or they would be missing from the hourly summaries, which are kept longer.
   */
  get isExpiryBlocked(): boolean {
    const retainedDay = this.#firstRetainedDay;
    if (retainedDay === undefined || retainedDay === this.#lastFlushRetainedDay) return false;
    const { manifest, buffers: fresh } = this.view();
    return fresh.some((data) => data.hasReadings(manifest.goneBeforeDay, retainedDay));
  }

  /**
   * The retention that compaction applies. After a user has shortened the retention, the old one normally stays in
   * force for a grace period. That period is ignored while work waits for space on a replica's full disk.
   */
  get #retention(): HistoryRetention {
    const isDiskShort = this.isOutOfSpace && this.#diskSpace.spareBytes <= 0;
    // `findRetentionWithGrace` includes the grace period, whereas `#parts` has the configured values.
    return (isDiskShort ? undefined : this.#parts.findRetentionWithGrace?.()) ?? this.#parts;
  }

  get #firstRetainedDay(): number | undefined {
    return this.hasReadInbox ? firstRetainedDay(cautiousMs(this.#parts.clock), this.#retention.keepMs) : undefined;
  }

  /**
   * The retention of raw readings that jobs apply. It is infinite, so that nothing expires, while late readings may
   * still be in the inbox or in a buffer. The exception is a full disk, because the flush of those readings may then
   * need the space that expiry frees.
   */
  get #keepMs(): number {
    const mustWait = !this.hasReadInbox || this.isExpiryBlocked;
    return mustWait && !this.isOutOfSpace ? Infinity : this.#retention.keepMs;
  }

  get isIdle(): boolean {
    const isBusy = this.#jobs.size > 0 || this.#isTrimming || this.#isRewriting;
    return this.#frozen === undefined && !isBusy && this.lastError === undefined;
  }

  /** The time ranges for which data is known to be missing. */
  get gaps(): readonly HistoryGap[] {
    const { manifest, buffers: fresh } = this.view();
    const all = [manifest, ...fresh].flatMap(({ gaps }) => gaps);
    return joinGaps(this.hasUnstoredNames ? all.filter((gap) => !isGapOfNames(gap)) : all);
  }

  /** Returns the current data: the committed tables and the buffers in memory (`fresh`). */
  view(): StoreView {
    const fresh = this.#frozen === undefined ? [this.#active] : [this.#frozen.data, this.#active];
    return new StoreView(this.#ledger.manifest, fresh, this.#pages);
  }

  async loadDevices(): Promise<void> {
    const tables = this.#ledger.manifest.tables.filter(({ space }) => space === 'names');
    const cursor = new RunCursor(this.#pages, tablesToRuns(tables).at(-1) ?? [], wholeRun);
    const key = { day: noDay, device: '' };
    try {
      for (let block = await cursor.peek(key); block !== undefined; block = await cursor.peek(key)) {
        this.devices.load(block.bytes);
        cursor.advance();
        await this.#pause();
      }
    } catch (error) {
      if (readField(error, 'code') !== 'damaged') throw error;
      // Record the loss here, because a malformed block, unlike a corrupt page, has not been reported as a gap.
      this.#active.addGap(gapOfNames(this.#ledger.manifest));
    }
  }

  /** Starts or resumes rebuilding the device list, if it was lost. */
  searchDevices(): void {
    if (this.#deviceSearch === undefined && this.gaps.some(isGapOfNames)) {
      const searchParts = {
        devices: this.devices,
        leaderEnded: this.#leaderEnded,
        view: () => this.view(),
        pause: () => this.#pause(),
      };
      this.#deviceSearch = new DeviceSearch({
        ...this.#parts,
        keepSummariesMs: this.#retention.keepSummariesMs,
        ...searchParts,
      });
    }
    this.#deviceSearch?.startOrResume();
  }

  reportLoss(gap: HistoryGap, reason: string): void {
    this.losses += 1;
    this.#active.addGap(gap);
    this.#active.trackRecords(this.#parts.clock.now(), 0);
    this.raiseLoss(reason);
  }

  raiseLoss(reason: string): void {
    const { logger, health: concerns, streams } = this.#parts;
    logger.error('a history has lost data', { history: streams.history, why: reason });
    const remedy = 'Answers for that time have a note. Restore a backup, or import the readings again.';
    concerns.raise({ kind: 'lost', subject: `history ${streams.history}`, message: reason, remedy });
  }

  /**
   * Freezes the active buffer, which has the inbox up to `inboxPosition`, and starts to flush it. Requires `canFreeze`.
   */
  freeze(inboxPosition: InboxPosition): void {
    this.#frozen = { data: this.#active, inboxPosition, firstRetainedDay: this.#firstRetainedDay };
    this.#frozenBytes = undefined;
    this.#active = new FreshData();
    this.startDueWork();
  }

  /** Like `startDueWork`, but first shortens the retry delays. Work that waits for space checks again immediately. */
  retrySooner(): void {
    this.#flushFailures.hurry();
    this.#jobFailures.hurry();
    this.startDueWork();
  }

  /** Starts the flush and the jobs that are due. */
  startDueWork(): void {
    if (this.#leaderEnded.cancelled || this.#isRewriting) return;
    const { isStored } = this.#ledger;
    if (!this.#isFlushing && (this.#frozen !== undefined || !isStored) && this.#flushFailures.mayTry) {
      this.#isFlushing = true;
      const flush = (work: Work): Promise<void> => (isStored ? this.#flush(work) : this.#ledger.commit(work, {}));
      void this.#run(flush, this.#flushFailures, () => (this.#isFlushing = false));
    }
    // In a full compaction, jobs wait for the flush, so that a settle job gets all data of its day.
    const awaitsFlush = !isStored || (this.fullCompactionWaiters > 0 && this.#frozen !== undefined);
    if (!awaitsFlush && this.#jobFailures.mayTry) this.#beginJobs();
  }

  #beginJobs(): void {
    const { clock, sizes } = this.#parts;
    const { keepSummariesMs } = this.#retention;
    const state = {
      keepMs: this.#keepMs,
      keepSummariesMs,
      slackBytes: sizes.slackBytes,
      nowMs: cautiousMs(clock),
      presentMs: dueNowMs(clock),
      isUrgent: this.fullCompactionWaiters > 0 || this.fullCompactionDueUntil !== undefined,
      isFlushing: this.#isFlushing,
      spareBytes: this.isOutOfSpace ? this.#diskSpace.spareBytes : undefined,
    };
    for (;;) {
      const job = planJob({ ...state, manifest: this.#ledger.manifest, running: [...this.#jobs] });
      if (job === undefined) break;
      this.#jobs.add(job);
      void this.#run(
        (work) => this.#runWithDiskSpace(job, work),
        this.#jobFailures,
        () => this.#jobs.delete(job),
      );
    }
    // With no job left, a failed one is no longer due, so clear its error.
    if (this.#jobs.size === 0) this.#jobFailures.clear();
    if (this.#jobs.size === 0 && this.#frozen === undefined && !this.hasDeferredFlush) {
      this.fullCompactionDueUntil = undefined;
    }
  }

  /**
   * Applies a correction to the stored data of a device, in one commit. `wait` resolves once its condition holds. Calls
   * MUST NOT overlap.
   */
  async rewrite(rewrite: Rewrite, wait: (isDone: () => boolean) => Promise<void>, cancel: CancelToken): Promise<void> {
    this.#isRewriting = true;
    const work = this.#ledger.begin();
    try {
      await wait(() => !this.#isFlushing && this.#jobs.size === 0);
      const { to: targetPartition, from: sourcePartition, ...devices } = rewrite;
      // A move between partitions runs this method twice: on the partition that loses the device, with `to` set, which
      // then calls it on the partition that receives the device, with `from` set.
      if (targetPartition !== undefined) {
        // The target's partition copies the data. Nothing is flushed here meanwhile, so the commit removes exactly what
        // was copied.
        const { streams, partitionAt } = this.#parts;
        const origin = { index: must(streams.partition, 'a partition').index, rank: this.#ledger.manifest.rank };
        await partitionAt(targetPartition).store.rewrite({ ...devices, from: origin }, cancel);
        await this.#commitRewrite(rewrite, [], work);
        return;
      }
      const view = new StoreView(this.#ledger.manifest, [], this.#pages);
      const parts = this.#jobParts({ view, keepMs: this.#retention.keepMs, nowMs: cautiousMs(this.#parts.clock) });
      const sourceView = sourcePartition && (await this.#openPartition(sourcePartition));
      // Throws if the move conflicts with the days whose raw readings have expired in one of the two partitions.
      if (sourceView !== undefined) checkGoneDays(parts, sourceView.manifest);
      const pause = (): Promise<void> =>
        cancel.cancelled ? Promise.reject(ClusterError.from(cancel.reason, 'cancelled')) : this.#pause();
      const write = (overrides: Partial<JobParts>): Promise<readonly Table[]> =>
        new DeviceRewriter(rewrite, { ...parts, pause, ...overrides }, sourceView).write();
      // The first pass is a dry run, so a rejected rewrite leaves no pages behind.
      const claim = await this.#diskSpace.claim(await measureWrites(write));
      const tables = await write({ takeHeadroom: claim.consume }).finally(() => claim.release());
      await this.#commitRewrite(rewrite, tables, work, sourceView?.manifest);
    } catch (error) {
      const code = readField(error, 'code');
      if (code === 'conflict' || code === 'not-found') this.#onReplaced(error);
      throw error;
    } finally {
      this.#ledger.end(work);
      this.#isRewriting = false;
      this.startDueWork();
      this.changes.tell();
    }
  }

  /**
   * Opens the tables of another partition, whose streams any node can read. Throws `overloaded` unless its last commit
   * has the given rank.
   */
  async #openPartition({ index, rank }: NonNullable<Rewrite['from']>): Promise<StoreView> {
    const { partitionAt, clock, sizes, metrics } = this.#parts;
    const { streams } = partitionAt(index);
    const { manifest } = await Ledger.load(streams, clock);
    if (manifest.rank !== rank) {
      throw new ClusterError(
        'overloaded',
        `history ${streams.history} has another leader, so nothing was moved: try again`,
      );
    }
    const pages = new PageStore({
      streams,
      ids: manifest.ids,
      clock,
      cacheBytes: sizes.cacheBytes,
      onRead: (bytes) => metrics.readBytes.add(bytes),
      // Nothing to do: in both cases the read fails too, and with it the move.
      onReplaced: () => undefined,
      onLost: () => undefined,
    });
    return new StoreView(manifest, [], pages);
  }

  /**
   * Commits a rewrite in the form of a flush that consumes nothing from the inbox. For data copied from another
   * partition, this one inherits the gaps and deleted days of `origin`.
   */
  async #commitRewrite(rewrite: Rewrite, tables: readonly Table[], work: Work, origin?: Manifest): Promise<void> {
    const { source, target } = rewrite;
    const { inboxNext, recordedMs, rank } = this.#ledger.manifest;
    const parts = { ...this.#writerParts(), rank: rank + 1 };
    const lastDay = tables.reduce((max, { last }) => Math.max(max, last.day), noDay);
    if (tables.length > 0) this.devices.recordDay(target, lastDay);
    // Drop the source of a move from the device list, unless it belongs to another partition or has newer data in a
    // buffer.
    const removesSource =
      source !== undefined && origin === undefined && !this.view().buffers.some((data) => data.has(source));
    if (removesSource) this.devices.remove(source);
    try {
      const names = await flushNames(this.devices, noDay, parts);
      const removedDevices = devicesOfRewrite(rewrite);
      const flush = { inboxNext, recordedMs, rank: parts.rank, atMs: parts.nowMs, removedDevices };
      const gaps = [...this.#listLosses(), ...(origin?.gaps.filter((gap) => !isGapOfNames(gap)) ?? [])];
      const change = { added: [...tables, ...names], replacesNames: true, gaps, flush };
      await this.#ledger.commit(work, { ...change, goneBeforeDay: origin?.goneBeforeDay ?? noDay });
    } catch (error) {
      if (removesSource) this.devices.recordDay(source, Math.max(lastDay, parts.today));
      throw error;
    }
  }

  /**
   * Returns the uncommitted losses, which jobs and rewrites must commit. New tables omit the corrupt pages, so after a
   * crash no reader would find those losses again.
   */
  #listLosses(): readonly HistoryGap[] {
    return this.view().buffers.flatMap(({ gaps }) => gaps.filter((gap) => gap.reason === 'lost' || isGapOfNames(gap)));
  }

  /**
   * Deletes records that are no longer needed. A failure is only logged, since it just wastes disk space until the next
   * call.
   */
  async trim(isUrgent: boolean): Promise<void> {
    if (this.#isTrimming) return;
    this.#isTrimming = true;
    try {
      await this.#ledger.trim(isUrgent);
    } catch (error) {
      this.#parts.logger.debug('a history could not delete old records', {
        history: this.#parts.streams.history,
        error,
      });
    } finally {
      this.#isTrimming = false;
      this.changes.tell();
    }
  }

  /** Runs a flush or a job, records its outcome in `failures`, and then starts the next work that is due. */
  async #run(task: (work: Work) => Promise<void>, failures: FailureTracker, onEnd: () => void): Promise<void> {
    const work = this.#ledger.begin();
    try {
      await task(work);
      failures.clear();
    } catch (error) {
      const code = readField(error, 'code');
      // Another leader has committed, or a stream was removed.
      if (code === 'conflict' || code === 'not-found') this.#onReplaced(error);
      else if (!this.#leaderEnded.cancelled) failures.add(error);
    }
    this.#ledger.end(work);
    onEnd();
    this.startDueWork();
    this.changes.tell();
  }

  async #flush(work: Work): Promise<void> {
    if (this.#frozen === undefined) return;
    const { data, inboxPosition, firstRetainedDay: keptDay } = this.#frozen;
    const parts = { ...this.#writerParts(), rank: this.#ledger.manifest.rank + 1 };
    await this.#checkSpaceForFlush(data, parts);
    const tables = await flushData(data, parts);
    const { revision } = this.devices;
    const restoresNames = this.hasUnstoredNames;
    const writesNames = restoresNames || revision !== this.#storedDevicesRevision;
    const firstDay = firstRetainedDay(parts.nowMs, this.#retention.keepSummariesMs);
    const names = writesNames ? await flushNames(this.devices, firstDay, parts) : [];
    const flush = { ...inboxPosition, rank: parts.rank, atMs: parts.nowMs, removedDevices: [...data.removed] };
    const change = { added: [...tables, ...names], replacesNames: writesNames, restoresNames, gaps: data.gaps, flush };
    await this.#pause();
    await this.#ledger.commit(work, change, () => {
      this.#frozen = undefined;
      this.#storedDevicesRevision = revision;
      if (restoresNames) this.#deviceSearch = undefined;
      this.#lastFlushRetainedDay = keptDay;
    });
    // Trim now, because a fast writer can fill a small inbox before the next tick.
    void this.trim(false);
  }

  #checkSpaceForFlush(data: FreshData, parts: FlushParts): Promise<void> {
    const measure = (): Promise<number> =>
      measureWrites((dryRunParts) => flushData(data, { ...parts, ...dryRunParts }));
    return this.#diskSpace.checkForSpaceFreeingWork(
      data.heapBytes,
      async () => (this.#frozenBytes ??= await measure()),
    );
  }

  /** Runs a job once the disks have space for it. */
  async #runWithDiskSpace(job: Job, work: Work): Promise<void> {
    // Capture the state for which the job was planned. Late readings and removals may arrive while it waits for space.
    const view = new StoreView(this.#ledger.manifest, [], this.#pages);
    const planned = { view, keepMs: this.#keepMs, nowMs: cautiousMs(this.#parts.clock) };
    const [first] = job.tables;
    const estimatedBytes = findNeededBytes(job, this.#ledger.manifest, smallFileBytes);
    if (estimatedBytes === 0) {
      await this.#runJob(job, work, planned);
      return;
    }
    // `isPastRetention` is true for a day that is older than the retention of raw readings.
    if (job.kind === 'settle' && isPastRetention(job.tables, planned)) {
      // Settling is the only way to delete newly flushed tables. If this job had to claim space like the others, a full
      // disk would block the very job that frees it, so it uses the check for work that frees space.
      await this.#diskSpace.checkForSpaceFreeingWork(estimatedBytes, () => this.#measureJob(job, planned));
      await this.#runJob(job, work, planned);
      return;
    }
    const claim = await this.#diskSpace.claim(
      Math.max(estimatedBytes, (first && this.#retryClaimBytes.get(first)) ?? 0),
    );
    try {
      await this.#runJob(job, work, { ...planned, takeHeadroom: claim.consume });
    } catch (error) {
      const wasTooLow = readField(error, 'code') === 'disk-full' && claim.takenBytes > estimatedBytes;
      if (wasTooLow && first !== undefined) this.#retryClaimBytes.set(first, 2 * claim.takenBytes);
      throw error;
    } finally {
      claim.release();
    }
  }

  async #measureJob(job: Job, planned: Planned): Promise<number> {
    const first = must(job.tables[0], 'a table of the job');
    const cached = this.#dryRunSizes.get(first);
    if (cached?.tables === job.tables.length) return cached.bytes;
    const parts = { ...this.#jobParts(planned), onTooLate: () => undefined };
    const bytes = await measureWrites((dryRunParts) => runJob(job, { ...parts, ...dryRunParts }));
    this.#dryRunSizes.set(first, { tables: job.tables.length, bytes });
    return bytes;
  }

  #jobParts(planned: Planned): JobParts {
    const { metrics } = this.#parts;
    const { keepSummariesMs } = this.#retention;
    const onTooLate = (readings: number): void => metrics.tooLate.add(readings);
    const endFiles = (): Promise<ByShelf> => this.#ledger.endFiles();
    return { ...this.#writerParts(), ...planned, keepSummariesMs, onTooLate, endFiles };
  }

  async #runJob(job: Job, work: Work, plannedParts: Planned & Pick<JobParts, 'takeHeadroom'>): Promise<void> {
    const { logger, streams } = this.#parts;
    const change = await runJob(job, this.#jobParts(plannedParts));
    await this.#pause();
    await this.#ledger.commit(work, { ...change, gaps: [...(change.gaps ?? []), ...this.#listLosses()] });
    if (job.kind !== 'end-erasure') return;
    this.erasures += 1;
    logger.info('a history has written its tables again without the removed devices', { history: streams.history });
  }

  #writerParts(): WriterParts & { readonly nowMs: number; readonly pause: () => Promise<void> } {
    const { sizes, clock, metrics } = this.#parts;
    const nowMs = cautiousMs(clock);
    return {
      sizes,
      nowMs,
      today: dayOf(dueNowMs(clock)),
      pause: () => this.#pause(),
      append: (shelf, bytes) => {
        metrics.writtenBytes.add(bytes.length);
        return this.#ledger.append(shelf, bytes);
      },
      offsetOf: (shelf) => this.#ledger.offsetOf(shelf),
      onLost: (gap, reason) => this.reportLoss(gap, reason),
    };
  }

  /** Yields to the event loop at the end of a time slice. Throws if this leader has ended. */
  #pause(): Promise<void> {
    if (this.#leaderEnded.cancelled) {
      throw new ClusterError('unavailable', 'this node is not the leader of the history any more');
    }
    return this.#yield();
  }
}
