import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import { createYield } from '../../../base/time/turns.ts';
import { waitFor, waitUntil } from '../../../base/time/waiting.ts';
import type { LogBatch } from '../../../io/storage/log.ts';
import type { StreamEvent, StreamGap } from '../../../state/streams/api.ts';
import { batchesToSlices, EventReader, findHeldGaps } from '../../../state/streams/api/engine.ts';
import type { HistoryPoint } from '../api.ts';
import type { EventRows } from '../intake/history-intake.ts';
import { TimestampAssigner } from '../intake/own-times.ts';
import { isPoint } from '../intake/written-points.ts';
import type { Compactor } from './compactor.ts';
import { internalTopics } from './history-streams.ts';
import type { LeaderParts } from './leader-parts.ts';
import type { Ledger } from './ledger.ts';
import { dayMs, dayOf, endsTooLate } from './machine/manifest.ts';

const retryMs = 250;
const flushWaitMs = 10_000;

/**
 * Feeds the leader of an embedded history. The inbox is the stream that records all incoming reports and writes. This
 * reads it into the compactor's active in-memory buffer, for as long as the leader runs, starting at the position of
 * the last commit. It turns gaps in the stream into gaps of the history: time ranges for which query results note that
 * data may be missing.
 *
 * When the buffer is full, it is frozen and flushed to disk. If the previous flush is still running, reading pauses,
 * and the inbox grows up to its limit meanwhile.
 */
export class InboxReader {
  /** Notified when `position` advances. */
  readonly advances: Listeners<void> = new Listeners();
  readonly #parts: LeaderParts;
  readonly #ledger: Ledger;
  readonly #compactor: Compactor;
  readonly #leaderEnded: CancelToken;
  readonly #reader: EventReader;
  readonly #pause: () => Promise<void>;
  readonly #assignedTimes: TimestampAssigner;
  #position: number;
  #recordedMs: number;

  constructor(parts: LeaderParts, ledger: Ledger, compactor: Compactor, end: CancelToken) {
    this.#parts = parts;
    this.#ledger = ledger;
    this.#compactor = compactor;
    this.#leaderEnded = end;
    // A record that cannot be decoded becomes a gap, and the metadata of records is not decoded.
    this.#reader = new EventReader(parts.streams.streams.parts.decoder, 'gap', false);
    this.#pause = createYield(parts.clock);
    this.#assignedTimes = new TimestampAssigner(ledger.manifest.lastTimes);
    this.#position = ledger.manifest.inboxNext;
    this.#recordedMs = ledger.manifest.recordedMs;
  }

  /** Sequence number of the next record to read. All earlier ones are visible to queries. */
  get position(): number {
    return this.#position;
  }

  /** The latest recording time among the records that were read. */
  get recordedMs(): number {
    return this.#recordedMs;
  }

  /**
   * Returns the time at which a gap in the recording began. `sinceMs` is the start that the inbox reports. If the inbox
   * was empty when it started, it knows no last record, and reports its creation time, which may be far too early. The
   * gap then begins at the last record that this history has read.
   */
  findGapStart(sinceMs: number | undefined): number {
    if (sinceMs === undefined) return this.#recordedMs;
    return sinceMs === this.#parts.streams.createdMs ? Math.max(sinceMs, this.#recordedMs) : sinceMs;
  }

  /** Starts a flush of everything read so far, unless a flush is running. */
  startFlush(): void {
    if (!this.#compactor.canFreeze) return;
    this.#compactor.freeze({
      inboxNext: this.#position,
      recordedMs: this.#recordedMs,
      lastTimes: this.#assignedTimes.save(),
    });
  }

  /**
   * Reads until the leader ends. Rejects if the inbox was recreated, or if another leader has deleted records from it.
   */
  async run(): Promise<void> {
    const { clock, logger, streams } = this.#parts;
    while (!this.#leaderEnded.cancelled) {
      try {
        await this.#read();
      } catch (error) {
        const code = readField(error, 'code');
        if (!(error instanceof ClusterError) || code === 'not-found' || code === 'conflict') throw error;
        logger.debug('the inbox of a history cannot be read now', { history: streams.history, error });
      }
      await waitFor(clock, retryMs, (wake) => this.#leaderEnded.listen(wake));
    }
  }

  async #read(): Promise<void> {
    const { streams } = this.#parts;
    const stream = streams.nameOf('inbox');

    const from = { kind: 'sequence', sequence: this.#position } as const;
    const request = { stream, from, patterns: undefined, untilNow: false, id: this.#ledger.manifest.ids.inbox };
    const source = await streams.streams.hostOf(stream).read(request);
    const unlisten = this.#leaderEnded.listen(() => source.close());
    try {
      for (let chunk = await source.next(); chunk !== undefined; chunk = await source.next()) {
        for (const batch of [...batchesToSlices(chunk.batches)].flat()) {
          if (batch.kind === 'gap' && (await this.#ledger.isReplaced())) {
            throw new ClusterError('conflict', 'another leader has compacted the inbox');
          }
          if (this.#compactor.active.isFull(this.#parts.sizes.bufferBytes)) await this.#flushFullBuffer();
          await streams.streams.readingCapacity?.waitIfLarge([batch]);
          if (this.#leaderEnded.cancelled) return;
          this.#applyBatch(batch);
          await this.#pause();
        }
        this.#position = Math.max(this.#position, chunk.next);
        this.advances.tell();
      }
    } finally {
      unlisten();
      source.close();
    }
  }

  /** Waits until the running flush has ended, and then starts the next one if the buffer is still full. */
  async #flushFullBuffer(): Promise<void> {
    const compactor = this.#compactor;
    const canContinue = (): boolean => compactor.canFreeze || this.#leaderEnded.cancelled;
    this.advances.tell();
    while (!canContinue()) {
      await waitUntil(
        this.#parts.clock,
        flushWaitMs,
        canContinue,
        (wake) => compactor.changes.add(wake),
        (wake) => this.#leaderEnded.listen(wake),
      );
    }
    if (compactor.active.isFull(this.#parts.sizes.bufferBytes)) this.startFlush();
  }

  #applyBatch(batch: LogBatch): void {
    let unacknowledgedGaps: ReadonlySet<number> | undefined;
    this.#reader.read(batch, this.#applyEvent, (gap) =>
      this.#applyGap(gap, (unacknowledgedGaps ??= findHeldGaps(batch)).has(gap.from)),
    );
    this.#compactor.active.trackRecords(this.#parts.clock.now(), batch.kind === 'records' ? batch.body.length : 0);
    this.#position = batch.next;
    if (batch.kind !== 'records') return;
    // Detect that a clock which was far ahead has been corrected: the time of a batch then goes back by more than a
    // day. Batches with an `origin` do not count, because they were copied from another log with their old times. Gaps
    // that were recorded with the wrong clock end in the future, and a flush cuts them back to the present.
    const wasClockCorrected = batch.origin === undefined && batch.timeMs < this.#recordedMs - dayMs;
    this.#recordedMs = wasClockCorrected ? batch.timeMs : Math.max(this.#recordedMs, batch.timeMs);
    if (wasClockCorrected && this.#compactor.gaps.some((gap) => endsTooLate(gap, batch.timeMs))) this.startFlush();
  }

  readonly #applyEvent = (event: StreamEvent): void => {
    const { active, devices } = this.#compactor;
    const { topic, value } = event;
    if (topic === internalTopics.filler) return;
    if (topic === internalTopics.write && Array.isArray(value) && value.every(isPoint)) {
      this.#addPoints(value);
      return;
    }
    if (topic === internalTopics.remove && typeof value === 'string') {
      active.remove(value);
      devices.remove(value);
      return;
    }
    const { points, entries } = this.#convertOrReport(event);
    this.#addPoints(points);
    for (const entry of entries) {
      active.addEntry(entry);
      devices.recordDay(entry.device, dayOf(entry.timeMs));
    }
  };

  /**
   * Converts an event, and reports a failure as data loss. It must not end the leader, because the next one would fail
   * on the same record.
   */
  #convertOrReport(event: StreamEvent): EventRows {
    try {
      return this.#parts.eventToRows(event, this.#assignedTimes);
    } catch (error) {
      const reason = `record ${event.sequence} of its inbox cannot be stored: ${errorText(error)}`;
      this.#compactor.reportLoss({ fromMs: event.timeMs, toMs: event.timeMs + 1, reason: 'lost' }, reason);
      return { points: [], entries: [] };
    }
  }

  #addPoints(points: readonly HistoryPoint[]): void {
    const { active, devices } = this.#compactor;
    let readings = 0;
    for (const point of points) {
      const count = active.addPoint(point);
      if (count > 0) devices.recordDay(point.device, dayOf(point.timeMs));
      readings += count;
    }
    this.#parts.metrics.readings.add(readings);
  }

  /**
   * Adds the gaps for a time in which the inbox did not record.
   *
   * `wasUnacknowledged` means that the inbox held back its acknowledgements meanwhile, so devices have resent their
   * reports, and no acknowledged one is missing. That does not hold during an *absence*, a period in which the
   * history's resource was deleted. The gap is therefore split where an absence begins, and the rest is always
   * `not-recorded`.
   */
  #addUnrecorded(fromMs: number, toMs: number, wasUnacknowledged: boolean): void {
    const { active } = this.#compactor;
    // An unreplicated inbox reports a gap that begins only when the resource was recreated, which is after the absence.
    // So search for an absence from the last record that was read.
    const lastMs = Math.min(fromMs, this.#recordedMs);
    // Find an absence that overlaps the gap. Its `fromMs` is undefined if the time of the deletion is not known.
    const absence = this.#parts
      .listAbsences?.()
      .find((one) => one.toMs > (one.fromMs === undefined ? fromMs : lastMs) && (one.fromMs ?? one.toMs) < toMs);
    const deletedMs = absence === undefined ? toMs : (absence.fromMs ?? fromMs);
    const reason = wasUnacknowledged ? 'unacknowledged' : 'not-recorded';
    if (fromMs < deletedMs) active.addGap({ fromMs, toMs: deletedMs, reason });
    if (deletedMs < toMs) active.addGap({ fromMs: deletedMs, toMs, reason: 'not-recorded' });
  }

  #applyGap({ from, to, reason, sinceMs, untilMs }: StreamGap, wasUnacknowledged: boolean): void {
    const toMs = (untilMs ?? this.#parts.clock.wallMs()) + 1;
    const fromMs = Math.min(this.findGapStart(sinceMs), toMs - 1);
    if (reason === 'not-recorded') {
      this.#addUnrecorded(fromMs, toMs, wasUnacknowledged);
      return;
    }
    this.#compactor.reportLoss({ fromMs, toMs, reason: 'lost' }, `${to - from} records of its inbox are ${reason}`);
  }
}
