import { CancelSource, type CancelToken } from '../../../base/cancel.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import type { Listeners } from '../../../base/listeners.ts';
import { onGrid } from '../../../base/time/grid.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { finishWithPauses } from '../../../base/time/slices.ts';
import { createSharedYield } from '../../../base/time/turns.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import type { StoreCompleteness } from '../history-store.ts';
import { compactTimeoutMs } from '../wires.ts';
import { Compactor } from './compactor.ts';
import { InboxReader } from './inbox-follower.ts';
import type { LeaderParts } from './leader-parts.ts';
import { Ledger } from './ledger.ts';
import { gapsToNotes, goneDaysToNotes, unsettledNote } from './machine/gap-notes.ts';
import { dayOf, truncateGaps, joinGaps } from './machine/manifest.ts';
import { findFirst } from './machine/pages.ts';
import { firstRetainedDay, sumBytes } from './machine/plan-job.ts';
import type { Rewrite } from './rewrite-device.ts';
import { StoreReader } from './store-reader.ts';
import type { StoreView } from './store-view.ts';

const tickMs = 5000;
/** How long a query waits for the leader to read the inbox. After that, its result states how far it is complete. */
const catchUpMs = 5000;
/**
 * Time slice of queries. It is short because acknowledging a report takes several turns of the event loop, and waits
 * for one slice in each.
 */
const sliceMs = 0.5;
/**
 * How often `compact` retries for lack of space. Replicated streams move off a full node one by one, and each move
 * takes some attempts.
 */
const diskFullAttempts = { alone: 4, withCopies: 16 };
const pollIntervalMs = 500;
const queriesMax = 64;
const namesPerBatch = 5000;

/**
 * Whether an error means that the leader has less data than `catchUp` promised when the query began. The query must
 * then start over, to get new completeness notes.
 */
export function isLessComplete(error: unknown): boolean {
  return readField(readField(error, 'details'), 'reason') === 'less-complete';
}

/**
 * The leader of an embedded history or partition: the one node that reads the *inbox* (the stream of incoming reports),
 * compacts the data, and serves queries and corrections. `LeaderSupervisor` creates it with `load`, and calls `run`.
 *
 * It runs until it is stopped, another leader commits, or one of its streams is removed. An ended leader is never
 * reused. Meanwhile `InboxReader` feeds the `Compactor`, and a periodic tick starts the work that is due: *flushes*
 * write buffered data to disk, *jobs* compact it, and *trims* delete what they have replaced.
 *
 * A query has two phases. `catchUp` waits for the inbox, and promises how complete the result will be. `query` then
 * reads the data, and checks before each batch and at the end that the promise still holds, since the leader may have
 * changed or a loss may have been found in between.
 *
 * Corrections, which delete a range of readings or move a device's data, run one at a time, each after all previously
 * acknowledged records have been flushed.
 */
export class HistoryLeader {
  readonly #parts: LeaderParts;
  /** Unique among all leaders of the history, past and present. */
  readonly #id: string;
  readonly #end = new CancelSource();
  readonly #compactor: Compactor;
  readonly #inboxReader: InboxReader;
  readonly #yield: () => Promise<void>;
  readonly #serialize = createSerializer();
  /**
   * End of the inbox when this leader started. Queries wait until it is reached, because an earlier leader may have
   * reported all of it as complete.
   */
  #inboxEndAtStart: number;
  /** Number of running queries. */
  #queries = 0;
  /** Number of queued or running moves to another partition. */
  #movesOut = 0;
  /**
   * End of the inbox when the device list last expired its reservations (see `expectDevices`). The next expiry waits
   * until the inbox has been read up to here, so that no reservation is dropped while its write is still unread.
   */
  #inboxEndAtLastExpiry = 0;

  private constructor(parts: LeaderParts, ledger: Ledger, inboxEndAtStart: number) {
    this.#parts = parts;
    this.#id = `${parts.streams.streams.parts.self} ${parts.clock.wallMs()} ${parts.clock.now()}`;
    this.#inboxEndAtStart = inboxEndAtStart;
    this.#yield = createSharedYield(parts.clock, sliceMs);
    this.#compactor = new Compactor(parts, ledger, this.#end, (error) => this.#end.cancel(error));
    this.#inboxReader = new InboxReader(parts, ledger, this.#compactor, this.#end);
  }

  /** Loads the last commit. The leader does no work until `run` is called. */
  static async load(parts: LeaderParts): Promise<HistoryLeader> {
    await parts.streams.defineMissing();
    const ledger = await Ledger.load(parts.streams, parts.clock);
    const leader = new HistoryLeader(parts, ledger, (await parts.streams.readBounds('inbox')).next);
    await leader.#compactor.loadDevices();
    if (!ledger.isStored) leader.#compactor.raiseLoss('its streams lack records that its last commit names');
    return leader;
  }

  /** Sequence number of the next inbox record to read. */
  get position(): number {
    return this.#inboxReader.position;
  }

  /** Runs the leader, and resolves with the reason when it has ended. */
  async run(stop: CancelToken): Promise<unknown> {
    const { clock, metrics } = this.#parts;
    const unlisten = stop.listen((reason) => this.#end.cancel(reason));
    const stopTicks = onGrid(clock, tickMs, () => this.#tick());
    this.#compactor.startDueWork();
    await this.#inboxReader.run().catch((error: unknown) => this.#end.cancel(error));
    stopTicks();
    unlisten();
    for (const gauge of [metrics.storedBytes, metrics.freshBytes, metrics.behind]) gauge.set(0);
    return this.#end.reason;
  }

  /**
   * Waits briefly until the inbox is read, and returns how complete a query of this range will be, with notes on what
   * may be missing.
   */
  async catchUp(
    range: { readonly fromMs: number; readonly toMs: number },
    cancel: CancelToken,
  ): Promise<StoreCompleteness> {
    const nowMs = majorityMs(this.#parts.clock);
    // `failingSinceMs` is set while the inbox cannot record.
    const { next, failingSinceMs } = await this.#parts.streams.readVerifiedBounds('inbox');
    // The end of the inbox can move back, because a log discards records that it could not write.
    this.#inboxEndAtStart = Math.min(this.#inboxEndAtStart, next);
    const isComplete = await this.#wait(
      catchUpMs,
      () => this.#inboxReader.position >= next,
      this.#inboxReader.advances,
      cancel,
    );
    const lagNote = `the history has not read the last ${next - this.#inboxReader.position} records of its inbox yet`;
    const recordedUntilMs = failingSinceMs === undefined ? nowMs : this.#inboxReader.findGapStart(failingSinceMs);
    const ongoingGap = {
      fromMs: recordedUntilMs,
      toMs: this.#parts.clock.wallMs() + 1,
      reason: 'not-recorded',
    } as const;
    const pastGaps = truncateGaps(this.#compactor.gaps, this.#inboxReader.recordedMs);
    const gaps = failingSinceMs === undefined ? pastGaps : joinGaps([...pastGaps, ongoingGap]);
    // The raw readings of the days before `goneBeforeDay` have been deleted.
    const { goneBeforeDay } = this.#compactor.view().manifest;
    const notes = gapsToNotes(gaps, range).concat(
      goneDaysToNotes({ firstKeptDay: firstRetainedDay(nowMs, this.#parts.keepMs), goneBeforeDay }, range),
      this.#hasUnsummarizedLateReadings(range) ? unsettledNote : [],
      isComplete ? [] : lagNote,
    );
    const completeUntilMs = Math.min(nowMs, recordedUntilMs, isComplete ? nowMs : this.#inboxReader.recordedMs);
    // `origin` records which leader made this promise, and how many losses it knew of. `#verifyCompleteness` compares
    // both later.
    const origin = { keeper: this.#id, losses: this.#compactor.losses, fromMs: range.fromMs, toMs: range.toMs };
    return { completeUntilMs, origin, ...(notes.length > 0 && { notes }) };
  }

  listDevices(
    product: string | undefined,
    cancel: CancelToken,
    promised: StoreCompleteness | undefined,
  ): AsyncIterable<readonly string[]> {
    const { devices } = this.#compactor;
    const firstDay = firstRetainedDay(majorityMs(this.#parts.clock), this.#parts.keepSummariesMs);
    const pause = (): Promise<void> => this.#pause(cancel);
    return this.query(cancel, promised, async function* () {
      const all = await finishWithPauses(devices.list(firstDay), pause);
      // `0` is the character after `/`, so these bounds enclose the names of the product.
      const start = product === undefined ? 0 : findFirst(all, (name) => name >= `${product}/`);
      const end = product === undefined ? all.length : findFirst(all, (name) => name >= `${product}0`);
      for (let at = start; at < end; at += namesPerBatch) yield all.slice(at, Math.min(end, at + namesPerBatch));
    });
  }

  /** Reserves space in the device list before a write. Returns the reason if there is not enough. */
  expectDevices(names: readonly string[]): string | undefined {
    const { sizes, streams } = this.#parts;
    if (this.#compactor.devices.reserve(names, sizes.deviceListBytes)) return undefined;
    const reason = `their names may take ${Math.round(sizes.deviceListBytes)} bytes of memory on node ${streams.streams.parts.self}`;
    return `history ${streams.history} cannot record further devices: ${reason}. Remove the history of some, or give the node a larger heap`;
  }

  /** Runs a query. Throws `overloaded` if too many are running. */
  async *query<Item>(
    cancel: CancelToken,
    promised: StoreCompleteness | undefined,
    read: (reader: StoreReader) => AsyncIterable<Item>,
  ): AsyncGenerator<Item, void> {
    const { keepMs, keepSummariesMs, clock, streams } = this.#parts;
    if (this.#queries >= queriesMax) {
      throw new ClusterError('overloaded', `history ${streams.history} runs ${queriesMax} queries already`);
    }
    this.#queries += 1;
    try {
      const isReady = (): boolean => this.#inboxReader.position >= this.#inboxEndAtStart || this.#compactor.cannotFlush;
      if (!(await this.#wait(catchUpMs, isReady, this.#inboxReader.advances, cancel))) {
        throw new ClusterError('unavailable', `history ${streams.history} still reads its inbox after a start`);
      }
      let confirmed = await this.#verifyCompleteness(promised, cancel);
      const pause = (): Promise<void> => this.#pause(cancel);
      const view = (): StoreView => this.#compactor.view();
      // Verify again after each batch. If other work has found a corrupt page meanwhile, this query skips that page
      // without an error, and only this check reveals that the result is less complete than promised.
      for await (const item of read(
        new StoreReader({ keepMs, keepSummariesMs, nowMs: majorityMs(clock), view, pause }),
      )) {
        confirmed = await this.#verifyCompleteness(confirmed, cancel);
        yield item;
      }
      await this.#verifyCompleteness(confirmed, cancel);
    } finally {
      this.#queries -= 1;
    }
  }

  /**
   * Runs all deferred work now: flushes, compacts and summarizes past days, erases removed devices, and frees disk
   * space. Rejects with `disk-full` if there is not enough space.
   */
  async compact(cancel: CancelToken): Promise<void> {
    const { erasures } = this.#compactor;
    await this.#compactOnce(cancel);
    // An erasure purges the data of removed devices from the disk. If one has just run, the old file of the inbox still
    // has such data, and it takes another flush to delete it.
    if (this.#compactor.erasures > erasures) await this.#compactOnce(cancel);
  }

  /**
   * Applies a correction to everything that the inbox has acknowledged for a device. Rejects with `disk-full`, without
   * changing anything, if there is not enough space.
   */
  async rewrite(rewrite: Rewrite, cancel: CancelToken): Promise<void> {
    const [compactor, inboxReader] = [this.#compactor, this.#inboxReader];
    const { clock, streams } = this.#parts;
    const untilMs = clock.now() + compactTimeoutMs;
    const wait = async (isDone: () => boolean, changes = compactor.changes): Promise<void> => {
      while (!(await this.#wait(pollIntervalMs, isDone, changes, cancel))) {
        if (compactor.cannotFlush && compactor.isOutOfSpace) throw compactor.lastError;
        if (clock.now() < untilMs) continue;
        throw new ClusterError('deadline-exceeded', `history ${streams.history} is too busy, and has changed nothing`);
      }
    };
    const { next } = await streams.readVerifiedBounds('inbox');
    // `from` is set if a device moves in from another partition, and `to` if it moves out. A move out waits for the
    // other partition while it blocks this one's corrections. Two partitions that move devices to each other would
    // therefore deadlock, so refuse a move in while a move out is running.
    if (rewrite.from !== undefined && this.#movesOut > 0) {
      throw new ClusterError(
        'overloaded',
        `history ${streams.history} moves another device, so nothing was moved: try again`,
      );
    }
    const movesOut = rewrite.to === undefined ? 0 : 1;
    this.#movesOut += movesOut;
    await this.#serialize(async () => {
      await wait(() => inboxReader.position >= next, inboxReader.advances);
      // Flush everything that was read. `startFlush` does nothing if another flush has started since the wait ended,
      // but that flush then includes the same records.
      await wait(() => compactor.canFreeze);
      inboxReader.startFlush();
      await wait(() => compactor.view().manifest.inboxNext >= next);
      await compactor.rewrite(rewrite, wait, cancel);
    }).finally(() => (this.#movesOut -= movesOut));
  }

  async #compactOnce(cancel: CancelToken): Promise<void> {
    const [compactor, follower] = [this.#compactor, this.#inboxReader];
    const { clock, streams } = this.#parts;
    const { next } = await streams.readVerifiedBounds('inbox');
    const tries = streams.findReplicas().length > 1 ? diskFullAttempts.withCopies : diskFullAttempts.alone;
    const wait = async (isDone: () => boolean, changes: Listeners<void>): Promise<void> => {
      const [untilMs, diskFullCountMax] = [clock.now() + compactTimeoutMs, compactor.diskFullCount + tries];
      while (!(await this.#wait(pollIntervalMs, isDone, changes, cancel))) {
        const reason =
          compactor.lastError === undefined ? 'it is still at work' : withoutCode(errorText(compactor.lastError));
        if (compactor.isOutOfSpace && compactor.diskFullCount >= diskFullCountMax) {
          compactor.fullCompactionDueUntil = next;
          const text = `history ${streams.history} is not compacted: ${reason}. It resumes automatically when there is free space`;
          throw new ClusterError('disk-full', text);
        }
        if (clock.now() >= untilMs) {
          throw new ClusterError('deadline-exceeded', `the history was not compacted in time: ${reason}`);
        }
        compactor.retrySooner();
      }
    };
    await wait(() => follower.position >= next, follower.advances);
    compactor.hasReadInbox = true;
    await wait(() => compactor.canFreeze, compactor.changes);
    compactor.fullCompactionWaiters += 1;
    try {
      if (!compactor.active.isEmpty) follower.startFlush();
      compactor.startDueWork();
      await wait(() => compactor.isIdle, compactor.changes);
      await compactor.trim(true);
    } finally {
      compactor.fullCompactionWaiters -= 1;
    }
  }

  /**
   * Checks that the completeness promised at the start of a query still holds. Since then, a leader that has read less
   * may have taken over, or a loss may have been found. Rejects if the promised notes no longer cover everything that
   * is missing. Otherwise returns the promise, renewed by this leader.
   */
  async #verifyCompleteness(
    promised: StoreCompleteness | undefined,
    cancel: CancelToken,
  ): Promise<StoreCompleteness | undefined> {
    if (promised?.origin === undefined) return promised;
    const { origin, completeUntilMs, notes = [] } = promised;
    const isSameLeader = origin.keeper === this.#id;
    if (isSameLeader && origin.losses === this.#compactor.losses) return promised;
    const current = await this.catchUp(origin, cancel);
    if (current.completeUntilMs >= completeUntilMs && (current.notes ?? []).every((note) => notes.includes(note))) {
      return { ...current, completeUntilMs, notes };
    }
    const reason = isSameLeader
      ? 'has found a loss during the query'
      : 'has moved to another leader, which may have less';
    const details = { reason: 'less-complete' };
    throw new ClusterError('unavailable', `history ${this.#parts.streams.history} ${reason}: try again`, { details });
  }

  /**
   * Whether the range has late readings that are not yet merged into the summaries of days whose raw readings were
   * deleted.
   */
  #hasUnsummarizedLateReadings({ fromMs, toMs }: { readonly fromMs: number; readonly toMs: number }): boolean {
    const firstDay = firstRetainedDay(majorityMs(this.#parts.clock), this.#parts.keepSummariesMs);
    return this.#compactor.view().hasLateReadingsOnGoneDays(Math.max(firstDay, dayOf(fromMs)), dayOf(toMs - 1));
  }

  #tick(): void {
    const { clock, metrics, streams } = this.#parts;
    const compactor = this.#compactor;
    const [missing] = streams.findMissing();
    if (missing !== undefined) {
      this.#end.cancel(new ClusterError('not-found', `stream ${streams.nameOf(missing)} was removed`));
      return;
    }
    compactor.hasReadInbox ||= this.#inboxReader.position >= this.#inboxEndAtStart;
    const isDeferredFlushDue =
      compactor.hasDeferredFlush && this.#inboxReader.position >= (compactor.fullCompactionDueUntil ?? 0);
    // Also flush if a rebuilt device list is not stored yet, or if the expiry of old days waits for their late
    // readings.
    const isDue = isDeferredFlushDue || compactor.hasUnstoredNames || compactor.isExpiryBlocked;
    if (isDue || compactor.active.isFlushDue(clock.now())) this.#inboxReader.startFlush();
    compactor.startDueWork();
    compactor.searchDevices();
    void compactor.trim(false);
    const { manifest, buffers: fresh } = compactor.view();
    metrics.storedBytes.set(sumBytes(manifest.tables));
    metrics.freshBytes.set(fresh.reduce((sum, { heapBytes }) => sum + heapBytes, 0));
    const end = streams.streams.local?.findLog(streams.nameOf('inbox'))?.end ?? 0;
    metrics.behind.set(Math.max(0, end - this.#inboxReader.position));
    if (this.#inboxReader.position < Math.min(this.#inboxEndAtLastExpiry, end)) return;
    this.#inboxEndAtLastExpiry = end;
    compactor.devices.expireReservations();
  }

  async #wait(
    timeoutMs: number,
    isDone: () => boolean,
    changes: Listeners<void>,
    cancel: CancelToken,
  ): Promise<boolean> {
    const shouldStopWaiting = (): boolean => isDone() || cancel.cancelled || this.#end.cancelled;
    const { clock } = this.#parts;
    const wasSatisfied = await waitUntil(
      clock,
      timeoutMs,
      shouldStopWaiting,
      (wake) => changes.add(wake),
      (wake) => cancel.listen(wake),
      (wake) => this.#end.listen(wake),
    );
    this.#throwIfEnded(cancel);
    // It is enough that the condition held at some point. Another waiter may have started new work since, which would
    // make `isDone` false again.
    return wasSatisfied || isDone();
  }

  #pause(cancel: CancelToken): Promise<void> {
    this.#throwIfEnded(cancel);
    return this.#yield();
  }

  #throwIfEnded(cancel: CancelToken): void {
    if (cancel.cancelled) throw ClusterError.from(cancel.reason, 'cancelled');
    if (this.#end.cancelled) {
      throw new ClusterError('unavailable', `history ${this.#parts.streams.history} has moved to another leader`);
    }
  }
}
