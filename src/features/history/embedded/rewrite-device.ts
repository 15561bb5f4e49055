/**
 * Corrects the data of a device in an embedded history. Stored tables are immutable, so this writes all of the device's
 * data again, and the same commit voids all of its older blocks (decision 119).
 *
 * A *shelf* is a stream that stores tables: `young` for newly flushed data, `days` for past days, and `hours` for
 * hourly summaries. A *space* is the kind of data in a table. A *rank* numbers the flushes, so a higher one means newer
 * data. A day is *gone* once its raw readings may have been deleted.
 */
import { timeToText } from '../../../base/date-text.ts';
import { ClusterError } from '../../../base/errors.ts';
import { finishWithPauses } from '../../../base/time/slices.ts';
import type { HistoryEntry } from '../api.ts';
import { type Column, isSelected } from '../blocks/columns.ts';
import { decodeHours, mergeHours } from '../blocks/hour-block.ts';
import type { DeviceRange } from '../history-store.ts';
import type { Summary } from '../machine/summary.ts';
import { HourBuilder } from './hour-builder.ts';
import { resizeChunks, type Layer, mergeLayers } from './layers.ts';
import { dayMs, type Manifest, noDay, type Shelf, type Space, type Table } from './machine/manifest.ts';
import { firstRetainedDay, rewrittenRank } from './machine/plan-job.ts';
import { type RunCursor, wholeRun } from './run-cursor.ts';
import type { JobParts } from './run-job.ts';
import { entriesShape, readingsShape } from './shapes.ts';
import { listDays } from './store-reader.ts';
import type { StoreView } from './store-view.ts';
import { TableWriter } from './table-writer.ts';

/** A correction of a device's data: the deletion of a range, or a move from another device. */
export interface Rewrite {
  /** The device under whose name the data is written. */
  readonly target: string;
  /** Another device, whose data is moved to `target`. */
  readonly source?: string | undefined;
  /** The readings to omit. */
  readonly without?: Omit<DeviceRange, 'device'> | undefined;
  /**
   * For a move between partitions, this is set in the request to the source's partition, and is the index of the
   * target's partition. The source's partition has the target's partition copy the data, and then removes it.
   */
  readonly to?: number;
  /**
   * For a move between partitions, this is set in the request to the target's partition. It has the index of the
   * source's partition, and that partition's current rank, by which the copy verifies that the data has not changed.
   */
  readonly from?: { readonly index: number; readonly rank: number };
}

interface Input {
  readonly device: string;
  readonly view: StoreView;
}

const spaces = ['readings', 'hours', 'entries'] as const;

/** Returns the devices whose existing blocks in this partition become void. */
export function devicesOfRewrite({
  source,
  target,
  from: sourcePartition,
  to: targetPartition,
}: Rewrite): readonly string[] {
  if (source === undefined || sourcePartition !== undefined) return [target];
  return targetPartition === undefined ? [source, target] : [source];
}

/**
 * Checks that this partition can receive a device from another one, whose manifest is the second argument.
 *
 * The other partition may have deleted more days of raw readings, and has only summaries for them. A partition has one
 * `goneBeforeDay` for all devices, so this one must then treat those days as gone too. That is impossible while it
 * still retains readings of those days, or has not summarized them yet. In that case this throws `overloaded`.
 */
export function checkGoneDays({ view, nowMs, keepMs }: JobParts, { goneBeforeDay }: Manifest): void {
  const isStillRetained = firstRetainedDay(nowMs, keepMs) < goneBeforeDay;
  const isNeeded = ({ space, shelf, first }: Table): boolean =>
    space === 'readings' && first.day < goneBeforeDay && (shelf === 'young' || isStillRetained);
  if (goneBeforeDay <= view.manifest.goneBeforeDay || !view.manifest.tables.some(isNeeded)) return;
  const reason = `only the partition of the target has single readings before ${timeToText(goneBeforeDay * dayMs)}`;
  throw new ClusterError(
    'overloaded',
    `${reason}, so nothing was moved: try again when they are deleted, or export and import`,
  );
}

/**
 * Writes the tables of a rewrite, for a commit with the next rank. No flush or job may run meanwhile.
 *
 * It goes through the days of the source and the target, merges their readings and entries, and writes them under the
 * target's name. Readings stay on their shelf, and entries go to the shelf `young`. The hourly summaries of a day are
 * recomputed if they change and its raw readings still exist. Otherwise the stored summaries are merged and filtered.
 */
export class DeviceRewriter {
  readonly #rewrite: Rewrite;
  readonly #parts: JobParts;
  readonly #writers = new Map<string, TableWriter>();
  /** The devices to read, each with a view of its partition. */
  readonly #inputs: readonly Input[];

  constructor(rewrite: Rewrite, parts: JobParts, sourceView: StoreView = parts.view) {
    const { source, target } = rewrite;
    this.#rewrite = rewrite;
    this.#parts = parts;
    this.#inputs = [
      ...(source === undefined ? [] : [{ device: source, view: sourceView }]),
      { device: target, view: parts.view },
    ];
  }

  /**
   * Rejects with `invalid-options` if the range covers part of an hour of which only the summary is left, or if two
   * such summaries overlap.
   */
  async write(): Promise<readonly Table[]> {
    const { pause } = this.#parts;
    const days = new Set<number>();
    for (const { device, view } of this.#inputs) {
      const range = { devices: [device], fromMs: -Infinity, toMs: Infinity };
      for (const space of spaces) for (const day of await listDays(view, space, range, noDay)) days.add(day);
    }
    for (const day of [...days].toSorted((left, right) => left - right)) {
      await this.#writeReadings(day);
      await this.#writeEntries(day);
      await pause();
    }
    const tables: Table[] = [];
    for (const writer of this.#writers.values()) tables.push(...(await writer.finish()));
    return tables;
  }

  async #writeReadings(day: number): Promise<void> {
    const { view, pause } = this.#parts;
    const { target, without: deletedRange } = this.#rewrite;
    const { rank } = view.manifest;
    // The values that `goneBeforeDay` and `goneRank` will have after the commit. Days before `goneBeforeDay` are gone,
    // and `goneRank` is the rank at which that day last advanced.
    const goneBeforeDay = Math.max(...this.#inputs.map((input) => input.view.manifest.goneBeforeDay));
    const goneRank = goneBeforeDay > view.manifest.goneBeforeDay ? rank : (view.manifest.goneRank ?? 0);
    const key = { day, device: target };
    const isGone = day < goneBeforeDay;
    const overlapsDeletion =
      deletedRange !== undefined && deletedRange.fromMs < (day + 1) * dayMs && deletedRange.toMs > day * dayMs;
    const storedSummaries = await this.#readSummaryBlocks(day);
    const builder =
      !isGone && (overlapsDeletion || storedSummaries.length > 1) ? new HourBuilder(undefined, pause) : undefined;
    // Readings can still arrive late for a gone day. Readers only accept them from tables with a rank above `goneRank`,
    // so they must be written with such a rank.
    const settledRank = isGone ? goneRank + 1 : rewrittenRank;
    for await (const columns of this.#readReadings(day, 'days')) {
      await this.#writerFor('readings', 'days', settledRank).addRows(key, readingsShape, columns);
      await builder?.add(columns);
    }
    for await (const columns of this.#readReadings(day, 'young')) {
      await this.#writerFor('readings', 'young', rank + 1).addRows(key, readingsShape, columns);
    }
    const bytes = await (builder?.finishForStorage() ?? this.#mergeStoredSummaries(storedSummaries, overlapsDeletion));
    if (bytes !== undefined) {
      const times = { firstMs: day * dayMs, lastMs: (day + 1) * dayMs - 1 };
      await this.#writerFor('hours', 'hours', rewrittenRank).add({ ...key, ...times, bytes });
    }
  }

  async #writeEntries(day: number): Promise<void> {
    const key = { day, device: this.#rewrite.target };
    const { rank } = this.#parts.view.manifest;
    for await (const entries of this.#readEntries(day)) {
      await this.#writerFor('entries', 'young', rank + 1).addRows(key, entriesShape, entries);
      await this.#writerFor('timeline', 'young', rank + 1).addRows({ day, device: '' }, entriesShape, entries);
    }
  }

  async *#readReadings(day: number, shelf: Shelf): AsyncGenerator<readonly Column[], void> {
    const { pause } = this.#parts;
    const { without: deletedRange } = this.#rewrite;
    const layers: Layer<Column>[] = [];
    for (const input of this.#inputs) {
      const { device, view } = input;
      const { goneBeforeDay, goneRank = 0 } = view.manifest;
      const aboveRank = shelf === 'days' && day < goneBeforeDay ? goneRank : -1;
      const cursors = openCursors(input, 'readings', shelf, day).filter(({ table }) => (table?.rank ?? 0) > aboveRank);
      layers.push(...(await view.readingLayers(cursors, { day, device })));
    }
    for await (const columns of resizeChunks(readingsShape, mergeLayers(readingsShape, layers, pause))) {
      const remaining =
        deletedRange === undefined ? columns : columns.flatMap((column) => cutColumn(column, deletedRange));
      if (remaining.length > 0) yield remaining;
    }
  }

  async *#readEntries(day: number): AsyncGenerator<readonly HistoryEntry[], void> {
    const { pause } = this.#parts;
    const { target } = this.#rewrite;
    const layers: Layer<HistoryEntry>[] = [];
    for (const input of this.#inputs) {
      const { device, view } = input;
      const cursors = [...openCursors(input, 'entries', 'days', day), ...openCursors(input, 'entries', 'young', day)];
      layers.push(...(await view.entryLayers(cursors, { day, device }, 'entries')));
    }
    for await (const entries of resizeChunks(entriesShape, mergeLayers(entriesShape, layers, pause))) {
      yield entriesShape.merge([
        entries.map(({ timeMs, kind, name, value }) => ({ device: target, timeMs, kind, name, value })),
      ]);
    }
  }

  async #readSummaryBlocks(day: number): Promise<readonly Uint8Array[]> {
    const blocks: Uint8Array[] = [];
    for (const input of this.#inputs) {
      const block = await input.view.findHours(openCursors(input, 'hours', 'hours', day), {
        day,
        device: input.device,
      });
      if (block !== undefined) blocks.push(block.bytes);
    }
    return blocks;
  }

  /**
   * Merges and filters stored summaries that cannot or need not be recomputed. Resolves with `undefined` if none are
   * left.
   */
  async #mergeStoredSummaries(
    blocks: readonly Uint8Array[],
    overlapsDeletion: boolean,
  ): Promise<Uint8Array | undefined> {
    if (blocks.length <= 1 && !overlapsDeletion) return blocks[0];
    if (blocks.length > 1) checkDisjoint(blocks);
    const { without } = this.#rewrite;
    let keptCount = 0;
    const shouldKeep = (property: string, summary: Summary): boolean => {
      if (without !== undefined && isInRange(property, summary, without)) return false;
      keptCount += 1;
      return true;
    };
    const bytes = await finishWithPauses(mergeHours(blocks, shouldKeep), this.#parts.pause);
    return keptCount === 0 ? undefined : bytes;
  }

  #writerFor(space: Space, shelf: Shelf, rank: number): TableWriter {
    const { view, nowMs } = this.#parts;
    const name = `${space} ${shelf} ${rank}`;
    // The commit invalidates the old data by recording a removal of the device, with the next rank. Setting `purged` to
    // that rank says that these tables already reflect the removal, so readers do not skip their blocks.
    const label = { space, shelf, rank, level: 0, purged: view.manifest.rank + 1, sinceMs: nowMs };
    const writer = this.#writers.get(name) ?? new TableWriter(this.#parts, label);
    this.#writers.set(name, writer);
    return writer;
  }
}

function openCursors({ device, view }: Input, space: Space, shelf: Shelf, day: number): readonly RunCursor[] {
  return view.cursors(space, shelf, day, { ...wholeRun, last: { day, device } });
}

type DeletedRange = NonNullable<Rewrite['without']>;

function cutColumn(column: Column, { fromMs, toMs, properties }: DeletedRange): readonly Column[] {
  if (!isSelected(column.property, properties)) return [column];
  const shouldKeep = column.timesMs.map((timeMs) => timeMs < fromMs || timeMs >= toMs);
  const timesMs = column.timesMs.filter((_, at) => shouldKeep[at]);
  return timesMs.length === 0 ? [] : [{ ...column, timesMs, values: column.values.filter((_, at) => shouldKeep[at]) }];
}

/** Whether a summary lies within the range. Throws `invalid-options` if it only partly does. */
function isInRange(
  property: string,
  { firstMs, lastMs }: Summary,
  { fromMs, toMs, properties }: DeletedRange,
): boolean {
  if (!isSelected(property, properties) || lastMs < fromMs || firstMs >= toMs) return false;
  if (firstMs >= fromMs && lastMs < toMs) return true;
  const reason = `only a summary is left of ${property} from ${timeToText(firstMs)} to ${timeToText(lastMs)}`;
  throw new ClusterError('invalid-options', `${reason}, so nothing was deleted: give a range with that whole hour`);
}

/**
 * Throws `invalid-options` if two summaries overlap in time. They might include the same readings, which would then
 * count twice.
 */
function checkDisjoint(blocks: readonly Uint8Array[]): void {
  const summariesByProperty = new Map<string, readonly Summary[]>();
  for (const block of blocks) {
    for (const { property, summaries } of decodeHours(block, undefined, ['count'])) {
      const others = summariesByProperty.get(property) ?? [];
      const overlapping = summaries.find((one) =>
        others.some(({ firstMs, lastMs }) => firstMs <= one.lastMs && one.firstMs <= lastMs),
      );
      if (overlapping !== undefined) {
        const reason = `the devices both have only a summary of ${property} at ${timeToText(overlapping.firstMs)}`;
        throw new ClusterError('invalid-options', `${reason}, so nothing was moved: delete such hours of one device`);
      }
      summariesByProperty.set(property, summaries);
    }
  }
}
