import { must } from '../../../base/assert.js';
import type { CancelToken } from '../../../base/cancel.js';
import { ClusterError, readField } from '../../../base/errors.js';
import { Listeners } from '../../../base/listeners.js';

import { createSharedYield } from '../../../base/time/turns.js';
import { cautiousMs, dueNowMs } from '../../../base/time/cautious-time.js';
import { cleanedFileBytes } from '../../../state/streams/api/engine.js';
import { DeviceSearch } from './device-search.js';
import { Failures } from './failures.js';
import { flushData, flushNames, type FlushParts } from './flush.js';
import type { LeaderParts } from './leader-parts.js';
import { Ledger, type Work } from './ledger.js';
import { DeviceList } from './machine/device-list.js';
import { FreshData } from './fresh-data.js';
import {
  type ByShelf,
  dayOf,
  gapOfNames,
  type HistoryGap,
  type InboxPlace,
  isGapOfNames,
  joinGaps,
  type Manifest,
  noDay,
  type Table,
  tablesToRuns,
} from './machine/manifest.js';
import { findNeededBytes, firstKeptDay, isOutdated, type Job, type Keeping, planJob } from './machine/plan-job.js';
import { PageStore } from './page-store.js';
import { checkGoneDays, DeviceRewriter, devicesOfRewrite, type Rewrite } from './rewrite-device.js';
import { HeadroomGuard } from './headroom-guard.js';
import { RunCursor, wholeRun } from './run-cursor.js';
import { type JobParts, runJob } from './run-job.js';
import { StoreView } from './store-view.js';
import { measureWrites, type WriterParts } from './table-writer.js';

/** Compaction must keep up on a busy node, so it gets longer slices than questions. */
const sliceMs = 4;

/** The state for which a job was planned. */
type Planned = Pick<JobParts, 'view' | 'keepMs' | 'nowMs'>;

/** Has the data of a leader, and moves it from memory into tables and from small tables into large ones. */
export class Compactor {
  readonly devices: DeviceList = new DeviceList();
  /** Told when a work has ended. */
  readonly changes: Listeners<void> = new Listeners();
  readonly #parts: LeaderParts;
  readonly #ledger: Ledger;
  readonly #pages: PageStore;
  readonly #headroom: HeadroomGuard;
  /** For the first table of a job that ran out of space halfway: what it asks for next time. */
  readonly #largerNeeds = new WeakMap<Table, number>();
  /** For the first table of an outdated day: what its settling writes, and for how many tables that was measured. */
  readonly #measured = new WeakMap<Table, { readonly tables: number; readonly bytes: number }>();
  readonly #end: CancelToken;
  readonly #onReplaced: (error: unknown) => void;
  readonly #yield: () => Promise<void>;
  readonly #jobs = new Set<Job>();
  #active = new FreshData();
  /** `keptDay` is the first day to keep when it was frozen, if the inbox had been read by then. */
  #frozen: { readonly data: FreshData; readonly place: InboxPlace; readonly keptDay: number | undefined } | undefined;
  /** All readings that came while their day was kept are in tables, as long as this is the first day to keep. */
  #flushedForDay: number | undefined;
  /** The size of the tables of `#frozen`, once it is measured. */
  #frozenBytes: number | undefined;
  #isFlushing = false;
  #isTrimming = false;
  /** While it is set, no flush and no job begins. */
  #isRewriting = false;
  #storedDevices = 0;
  /** Set from the loss of the list of devices until a commit has the rebuilt one. */
  #search: DeviceSearch | undefined;
  readonly #flushFailures: Failures;
  readonly #jobFailures: Failures;
  /** Callers that wait until all is compacted. */
  urgency = 0;
  /** Such a caller was refused for lack of space. Its work stays due until it is done for the inbox before this sequence. */
  owedUntil: number | undefined;
  /** What the inbox had when this leader began has been read. */
  hasReadInbox = false;
  /** The erasures that this leader has ended. */
  erasures = 0;
  /** Counts the losses that were found since the leader began. */
  losses = 0;

  constructor(parts: LeaderParts, ledger: Ledger, end: CancelToken, onReplaced: (error: unknown) => void) {
    this.#parts = parts;
    this.#ledger = ledger;
    this.#end = end;
    this.#onReplaced = onReplaced;
    this.#yield = createSharedYield(parts.clock, sliceMs);
    this.#flushFailures = new Failures(parts, 'compaction');
    this.#jobFailures = new Failures(parts, 'merging and erasure');
    this.#headroom = new HeadroomGuard(parts, async () => {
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
      onLost: (gap, why, { space }) => this.reportLoss(space === 'names' ? gapOfNames(ledger.manifest) : gap, why),
    });
    end.listen(() => {
      this.#flushFailures.clear();
      this.#jobFailures.clear();
    });
  }

  /** Takes the records of the inbox. */
  get active(): FreshData {
    return this.#active;
  }

  /** The last failure, until that work succeeds. */
  get trouble(): unknown {
    return this.#flushFailures.last ?? this.#jobFailures.last;
  }

  /** True while flushes fail. Then the inbox may not be read to its end. */
  get cannotFlush(): boolean {
    return this.#flushFailures.last !== undefined;
  }

  /** True while records before `owedUntil` are in no table. */
  get owesFlush(): boolean {
    return this.#ledger.manifest.inboxNext < (this.owedUntil ?? 0);
  }

  /** True while the rebuilt list of devices is in no table. */
  get owesNames(): boolean {
    return this.#search?.isDone === true;
  }

  /** True while a flush or a job waits for space on a disk. */
  get lacksHeadroom(): boolean {
    return this.#flushFailures.lacksHeadroom || this.#jobFailures.lacksHeadroom;
  }

  /** How often a work has failed for lack of space. */
  get shortages(): number {
    return this.#flushFailures.shortages + this.#jobFailures.shortages;
  }

  get canFreeze(): boolean {
    return this.#frozen === undefined;
  }

  /** True while days that are too old wait for a flush of their late readings. */
  get holdsExpiry(): boolean {
    const keptDay = this.#keptDay;
    if (keptDay === undefined || keptDay === this.#flushedForDay) return false;
    const { manifest, fresh } = this.view();
    return fresh.some((data) => data.hasReadings(manifest.goneBeforeDay, keptDay));
  }

  /** A grace period also ends when the disk of another replica is short. */
  get #keeping(): Keeping {
    const isShort = this.lacksHeadroom && this.#headroom.spareBytes <= 0;
    return (isShort ? undefined : this.#parts.findStoredKeeping?.()) ?? this.#parts;
  }

  get #keptDay(): number | undefined {
    return this.hasReadInbox ? firstKeptDay(cautiousMs(this.#parts.clock), this.#keeping.keepMs) : undefined;
  }

  /** For jobs, no readings expire until late ones are in tables. A flush may need their space, though. */
  get #keepMs(): number {
    const mustWait = !this.hasReadInbox || this.holdsExpiry;
    return mustWait && !this.lacksHeadroom ? Infinity : this.#keeping.keepMs;
  }

  get isIdle(): boolean {
    const isAtWork = this.#jobs.size > 0 || this.#isTrimming || this.#isRewriting;
    return this.#frozen === undefined && !isAtWork && this.trouble === undefined;
  }

  get gaps(): readonly HistoryGap[] {
    const { manifest, fresh } = this.view();
    const all = [manifest, ...fresh].flatMap(({ gaps }) => gaps);
    return joinGaps(this.owesNames ? all.filter((gap) => !isGapOfNames(gap)) : all);
  }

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
        cursor.pass();
        await this.#pause();
      }
    } catch (error) {
      if (readField(error, 'code') !== 'damaged') throw error;
      // A malformed block has no gap yet.
      this.#active.addGap(gapOfNames(this.#ledger.manifest));
    }
  }

  /** Rebuilds the list of devices, if it is lost. */
  searchDevices(): void {
    if (this.#search === undefined && this.gaps.some(isGapOfNames)) {
      const own = { devices: this.devices, end: this.#end, view: () => this.view(), pause: () => this.#pause() };
      this.#search = new DeviceSearch({ ...this.#parts, keepSummariesMs: this.#keeping.keepSummariesMs, ...own });
    }
    this.#search?.proceed();
  }

  reportLoss(gap: HistoryGap, why: string): void {
    this.losses += 1;
    this.#active.addGap(gap);
    this.#active.noteRecords(this.#parts.clock.now(), 0);
    this.raiseLoss(why);
  }

  raiseLoss(why: string): void {
    const { logger, concerns, streams } = this.#parts;
    logger.error('a history has lost data', { history: streams.history, why });
    const remedy = 'Answers for that time have a note. Restore a backup, or import the readings again.';
    concerns.raise({ kind: 'lost', subject: `history ${streams.history}`, message: why, remedy });
  }

  /** Begins to flush what was read of the inbox up to this place. Only if `canFreeze`. */
  freeze(place: InboxPlace): void {
    this.#frozen = { data: this.#active, place, keptDay: this.#keptDay };
    this.#frozenBytes = undefined;
    this.#active = new FreshData();
    this.proceed();
  }

  /** Like `proceed`, and a work that lacks space looks for it now. */
  hurry(): void {
    this.#flushFailures.hurry();
    this.#jobFailures.hurry();
    this.proceed();
  }

  /** Begins all that is due. */
  proceed(): void {
    if (this.#end.cancelled || this.#isRewriting) return;
    const { isStored } = this.#ledger;
    if (!this.#isFlushing && (this.#frozen !== undefined || !isStored) && this.#flushFailures.mayTry) {
      this.#isFlushing = true;
      const flush = (work: Work): Promise<void> => (isStored ? this.#flush(work) : this.#ledger.commit(work, {}));
      void this.#run(flush, this.#flushFailures, () => (this.#isFlushing = false));
    }
    // A settle after the flush has all of its day.
    const awaitsFlush = !isStored || (this.urgency > 0 && this.#frozen !== undefined);
    if (!awaitsFlush && this.#jobFailures.mayTry) this.#beginJobs();
  }

  #beginJobs(): void {
    const { clock, sizes } = this.#parts;
    const { keepSummariesMs } = this.#keeping;
    const state = {
      keepMs: this.#keepMs,
      keepSummariesMs,
      slackBytes: sizes.slackBytes,
      nowMs: cautiousMs(clock),
      presentMs: dueNowMs(clock),
      isUrgent: this.urgency > 0 || this.owedUntil !== undefined,
      isFlushing: this.#isFlushing,
      spareBytes: this.lacksHeadroom ? this.#headroom.spareBytes : undefined,
    };
    for (;;) {
      const job = planJob({ ...state, manifest: this.#ledger.manifest, running: [...this.#jobs] });
      if (job === undefined) break;
      this.#jobs.add(job);
      void this.#run(
        (work) => this.#runInHeadroom(job, work),
        this.#jobFailures,
        () => this.#jobs.delete(job),
      );
    }
    // The job that has failed may not be due any more.
    if (this.#jobs.size === 0) this.#jobFailures.clear();
    if (this.#jobs.size === 0 && this.#frozen === undefined && !this.owesFlush) this.owedUntil = undefined;
  }

  /** Corrects what the tables have of a device, in one commit. `wait` resolves when its condition holds. Calls MUST NOT overlap. */
  async rewrite(rewrite: Rewrite, wait: (isDone: () => boolean) => Promise<void>, cancel: CancelToken): Promise<void> {
    this.#isRewriting = true;
    const work = this.#ledger.begin();
    try {
      await wait(() => !this.#isFlushing && this.#jobs.size === 0);
      const { to, from, ...devices } = rewrite;
      if (to !== undefined) {
        // Nothing is flushed meanwhile, so the removal takes exactly what was copied.
        const { streams, partitionAt } = this.#parts;
        const own = { index: must(streams.partition, 'a partition').index, rank: this.#ledger.manifest.rank };
        await partitionAt(to).store.rewrite({ ...devices, from: own }, cancel);
        return await this.#commitRewrite(rewrite, [], work);
      }
      const view = new StoreView(this.#ledger.manifest, [], this.#pages);
      const parts = this.#jobParts({ view, keepMs: this.#keeping.keepMs, nowMs: cautiousMs(this.#parts.clock) });
      const sourceView = from && (await this.#openPartition(from));
      if (sourceView !== undefined) checkGoneDays(parts, sourceView.manifest);
      const pause = (): Promise<void> =>
        cancel.cancelled ? Promise.reject(ClusterError.from(cancel.reason, 'cancelled')) : this.#pause();
      const write = (own: Partial<JobParts>): Promise<readonly Table[]> =>
        new DeviceRewriter(rewrite, { ...parts, pause, ...own }, sourceView).write();
      // The first pass stores nothing, so a refusal leaves no pages.
      const claim = await this.#headroom.claim(await measureWrites(write));
      const tables = await write({ takeHeadroom: claim.take }).finally(() => claim.release());
      await this.#commitRewrite(rewrite, tables, work, sourceView?.manifest);
    } catch (error) {
      const code = readField(error, 'code');
      if (code === 'conflict' || code === 'not-found') this.#onReplaced(error);
      throw error;
    } finally {
      this.#ledger.end(work);
      this.#isRewriting = false;
      this.proceed();
      this.changes.tell();
    }
  }

  /** The tables of another partition. Every node can read its streams. */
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
      // In both cases the read fails too, and the move with it.
      onReplaced: () => undefined,
      onLost: () => undefined,
    });
    return new StoreView(manifest, [], pages);
  }

  /**
   * It is a flush that reads nothing of the inbox, so leaders of all releases understand it. What the `origin` of copied data lacks, this
   * partition lacks from now on too.
   */
  async #commitRewrite(rewrite: Rewrite, tables: readonly Table[], work: Work, origin?: Manifest): Promise<void> {
    const { source, target } = rewrite;
    const { inboxNext, recordedMs, rank } = this.#ledger.manifest;
    const parts = { ...this.#writerParts(), rank: rank + 1 };
    const lastDay = tables.reduce((most, { last }) => Math.max(most, last.day), noDay);
    if (tables.length > 0) this.devices.note(target, lastDay);
    const leaves = source !== undefined && origin === undefined && !this.view().fresh.some((data) => data.has(source));
    if (leaves) this.devices.remove(source);
    try {
      const names = await flushNames(this.devices, noDay, parts);
      const removedDevices = devicesOfRewrite(rewrite);
      const flush = { inboxNext, recordedMs, rank: parts.rank, atMs: parts.nowMs, removedDevices };
      const gaps = [...this.#listLosses(), ...(origin?.gaps.filter((gap) => !isGapOfNames(gap)) ?? [])];
      const change = { added: [...tables, ...names], replacesNames: true, gaps, flush };
      await this.#ledger.commit(work, { ...change, goneBeforeDay: origin?.goneBeforeDay ?? noDay });
    } catch (error) {
      if (leaves) this.devices.note(source, Math.max(lastDay, parts.today));
      throw error;
    }
  }

  /** New tables lack the damaged pages, so after a crash no reader would find those losses again. */
  #listLosses(): readonly HistoryGap[] {
    return this.view().fresh.flatMap(({ gaps }) => gaps.filter((gap) => gap.reason === 'lost' || isGapOfNames(gap)));
  }

  /** A failure costs only space on the disk, until the next call. */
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

  async #run(task: (work: Work) => Promise<void>, failures: Failures, onEnd: () => void): Promise<void> {
    const work = this.#ledger.begin();
    try {
      await task(work);
      failures.clear();
    } catch (error) {
      const code = readField(error, 'code');
      // Another leader has committed, or a stream was removed.
      if (code === 'conflict' || code === 'not-found') this.#onReplaced(error);
      else if (!this.#end.cancelled) failures.add(error);
    }
    this.#ledger.end(work);
    onEnd();
    this.proceed();
    this.changes.tell();
  }

  async #flush(work: Work): Promise<void> {
    if (this.#frozen === undefined) return;
    const { data, place, keptDay } = this.#frozen;
    const parts = { ...this.#writerParts(), rank: this.#ledger.manifest.rank + 1 };
    await this.#checkHeadroom(data, parts);
    const tables = await flushData(data, parts);
    const { revision } = this.devices;
    const restoresNames = this.owesNames;
    const hasNames = restoresNames || revision !== this.#storedDevices;
    const firstDay = firstKeptDay(parts.nowMs, this.#keeping.keepSummariesMs);
    const names = hasNames ? await flushNames(this.devices, firstDay, parts) : [];
    const flush = { ...place, rank: parts.rank, atMs: parts.nowMs, removedDevices: [...data.removed] };
    const change = { added: [...tables, ...names], replacesNames: hasNames, restoresNames, gaps: data.gaps, flush };
    await this.#pause();
    await this.#ledger.commit(work, change, () => {
      this.#frozen = undefined;
      this.#storedDevices = revision;
      if (restoresNames) this.#search = undefined;
      this.#flushedForDay = keptDay;
    });
    // A fast writer fills a small inbox before the next tick.
    void this.trim(false);
  }

  #checkHeadroom(data: FreshData, parts: FlushParts): Promise<void> {
    const measure = (): Promise<number> => measureWrites((dry) => flushData(data, { ...parts, ...dry }));
    return this.#headroom.checkFreeing(data.heapBytes, async () => (this.#frozenBytes ??= await measure()));
  }

  async #runInHeadroom(job: Job, work: Work): Promise<void> {
    // The job works with the state for which it was planned. Late readings and removals may come while it waits.
    const view = new StoreView(this.#ledger.manifest, [], this.#pages);
    const planned = { view, keepMs: this.#keepMs, nowMs: cautiousMs(this.#parts.clock) };
    const [first] = job.tables;
    const usualBytes = findNeededBytes(job, this.#ledger.manifest, cleanedFileBytes);
    if (usualBytes === 0) return this.#runJob(job, work, planned);
    if (job.kind === 'settle' && isOutdated(job.tables, planned)) {
      // Young tables leave in no other way, so this job must not wait for the space that it frees.
      await this.#headroom.checkFreeing(usualBytes, () => this.#measureJob(job, planned));
      return this.#runJob(job, work, planned);
    }
    const claim = await this.#headroom.claim(Math.max(usualBytes, (first && this.#largerNeeds.get(first)) ?? 0));
    try {
      await this.#runJob(job, work, { ...planned, takeHeadroom: claim.take });
    } catch (error) {
      const wasTooLow = readField(error, 'code') === 'disk-full' && claim.takenBytes > usualBytes;
      if (wasTooLow && first !== undefined) this.#largerNeeds.set(first, 2 * claim.takenBytes);
      throw error;
    } finally {
      claim.release();
    }
  }

  async #measureJob(job: Job, planned: Planned): Promise<number> {
    const first = must(job.tables[0], 'a table of the job');
    const known = this.#measured.get(first);
    if (known?.tables === job.tables.length) return known.bytes;
    const parts = { ...this.#jobParts(planned), onTooLate: () => undefined };
    const bytes = await measureWrites((dry) => runJob(job, { ...parts, ...dry }));
    this.#measured.set(first, { tables: job.tables.length, bytes });
    return bytes;
  }

  #jobParts(planned: Planned): JobParts {
    const { metrics } = this.#parts;
    const { keepSummariesMs } = this.#keeping;
    const onTooLate = (readings: number): void => metrics.tooLate.add(readings);
    const endFiles = (): Promise<ByShelf> => this.#ledger.endFiles();
    const shortensHours = !this.#parts.expectsOlderNode();
    return { ...this.#writerParts(), ...planned, keepSummariesMs, onTooLate, endFiles, shortensHours };
  }

  async #runJob(job: Job, work: Work, own: Planned & Pick<JobParts, 'takeHeadroom'>): Promise<void> {
    const { logger, streams } = this.#parts;
    const change = await runJob(job, this.#jobParts(own));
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
      onLost: (gap, why) => this.reportLoss(gap, why),
    };
  }

  #pause(): Promise<void> {
    if (this.#end.cancelled) {
      throw new ClusterError('unavailable', 'this node is not the leader of the history any more');
    }
    return this.#yield();
  }
}
