/**
 * Runs the compaction jobs of an embedded history, which is stored like an LSM tree. A *table* is an immutable, sorted
 * list of blocks, each with data of one day and device, and a *run* is a list of tables in key order. A *shelf* is a
 * stream that stores tables, and a *space* is the kind of data in a table.
 *
 * Flushes write to the shelf `young`. *Settling* moves past days from there to the shelf `days`, and writes their
 * hourly summaries to `hours`. Readings are *late* if their day was settled already. An *erasure* moves all tables, so
 * that no file retains data of removed devices.
 */
import { must } from '../../../base/assert.ts';
import { resizeChunks, findBlock, type Layer, mergeLayers } from './layers.ts';
import { HourBuilder } from './hour-builder.ts';
import {
  type BlockKey,
  type ByShelf,
  compareKeys,
  dayMs,
  gapOfDays,
  type HistoryGap,
  joinGaps,
  type ManifestChange,
  noDay,
  type Table,
  type TableLabel,
  tablesToRuns,
} from './machine/manifest.ts';
import { firstRetainedDay, type Job, type HistoryRetention } from './machine/plan-job.ts';
import { entriesShape, readingsShape, type Shape } from './shapes.ts';
import { RunCursor, wholeRun } from './run-cursor.ts';
import type { StoreView } from './store-view.ts';
import { TableWriter, type WriterParts } from './table-writer.ts';
import type { Column } from '../blocks/columns.ts';
import { encodeCompleteHours, hasAllReadings } from '../blocks/hour-block.ts';
import { encodeReference } from '../blocks/reading-block.ts';

export interface JobParts extends WriterParts, HistoryRetention {
  /** A view without the in-memory buffers, because a job only applies committed removals. */
  readonly view: StoreView;
  readonly nowMs: number;
  readonly pause: () => Promise<void>;
  /** Counts late readings that were left out, because only the summaries of their hours still exist. */
  readonly onTooLate: (readings: number) => void;
  /**
   * Makes the history's streams start new files. Resolves with a sequence number for each shelf, from which on no
   * record is in an older file.
   */
  readonly endFiles: () => Promise<ByShelf>;
}

/**
 * Runs a job: writes the tables that replace its input tables, and returns the change to commit. Holds one page of each
 * run in memory.
 */
export async function runJob({ kind, tables }: Job, parts: JobParts): Promise<ManifestChange> {
  if (kind === 'begin-erasure') return { erasure: { before: await parts.endFiles(), rank: parts.view.manifest.rank } };
  if (kind === 'end-erasure') return { erasure: 'over' };
  if (kind === 'move') return { moved: await moveTables(tables, parts) };
  if (kind === 'expire') {
    const readings = tables.filter(({ space }) => space === 'readings');
    // `goneBeforeDay` is the day before which raw readings may have been deleted.
    return { removed: tables, goneBeforeDay: readings.reduce((max, { last }) => Math.max(max, last.day + 1), noDay) };
  }
  const { space, shelf } = must(tables[0], 'a table of the job');
  const level = tables.reduce((max, table) => Math.max(max, table.level), 0) + 1;
  const label: TableLabel = {
    space,
    ...(kind === 'settle' ? { shelf: 'days', level: 0 } : { shelf, level }),
    rank: tables.reduce((max, { rank }) => Math.max(max, rank), 0),
    // `rank` is the number of the newest flush in a table, and `purged` the last flush whose removals of devices it has
    // applied.
    purged: parts.view.manifest.rank,
    sinceMs: tables.reduce((min, { sinceMs }) => Math.min(min, sinceMs), Infinity),
  };
  if (kind === 'settle' && space === 'readings') {
    return { removed: tables, ...(await settleReadings(tables, label, parts)) };
  }
  const firstDay = kind === 'settle' ? firstRetainedDay(parts.nowMs, parts.keepMs) : noDay;
  return { removed: tables, added: await mergeTables(tables, label, firstDay, parts) };
}

async function moveTables(tables: readonly Table[], parts: JobParts): Promise<ReadonlyMap<Table, readonly Table[]>> {
  const moved = new Map<Table, readonly Table[]>();
  for (const table of tables) {
    const { space, shelf, rank, level, sinceMs } = table;
    const label = { space, shelf, rank, level, sinceMs, purged: parts.view.manifest.rank };
    moved.set(table, await mergeTables([table], label, noDay, parts));
  }
  return moved;
}

async function mergeTables(
  tables: readonly Table[],
  label: TableLabel,
  firstDay: number,
  parts: JobParts,
): Promise<readonly Table[]> {
  const { view, pause } = parts;
  const { space } = label;
  const cursors = openCursors(tables, parts);
  const writer = new TableWriter(parts, label);
  const write = async <Row>(key: BlockKey, shape: Shape<Row>, layers: readonly Layer<Row>[]): Promise<void> => {
    for await (const rows of resizeChunks(shape, mergeLayers(shape, layers, pause))) {
      await writer.addRows(key, shape, rows);
      await pause();
    }
  };
  for await (const { key, cursorsWithKey } of walkKeys(cursors, firstDay, pause)) {
    const [only] = cursorsWithKey;
    if (space === 'hours') {
      const block = await view.findHours(cursorsWithKey, key);
      if (block !== undefined) await writer.add(block);
    } else if (only !== undefined && cursorsWithKey.length === 1 && space !== 'timeline') {
      // Only one run has this key, so its blocks are copied without decoding, except those of a removed device. That
      // does not work for the `timeline`, whose blocks mix the entries of all devices.
      const removalOf = space === 'names' ? () => 0 : view.removalOf;
      for (
        let block = await findBlock(only, key, removalOf);
        block !== undefined;
        block = await findBlock(only, key, removalOf)
      ) {
        await writer.add(block);
        only.advance();
      }
    } else if (space === 'readings') await write(key, readingsShape, await view.readingLayers(cursorsWithKey, key));
    else await write(key, entriesShape, await view.entryLayers(cursorsWithKey, key, space));
  }
  return writer.finish();
}

/**
 * Settles young readings, and writes their hourly summaries. Late readings become an additional run of their day, but
 * the day's summaries are recomputed from all of its readings.
 */
async function settleReadings(tables: readonly Table[], label: TableLabel, parts: JobParts): Promise<ManifestChange> {
  const { view, pause, nowMs } = parts;
  const firstDay = firstRetainedDay(nowMs, parts.keepSummariesMs);
  const firstReadingsDay = firstRetainedDay(nowMs, parts.keepMs);
  const range = {
    ...wholeRun,
    last: { day: tables.reduce((max, { last }) => Math.max(max, last.day), noDay) + 1, device: '' },
  };
  const startDay = tables.reduce((min, { first }) => Math.min(min, first.day), Infinity);
  const settledCursors = view.cursors('readings', 'days', startDay, range);
  const summaryCursors = view.cursors('hours', 'hours', startDay, range);
  // Cursors only move forward, and `writeLate` reads the young readings twice, so it needs a second set.
  const secondPassCursors = openCursors(tables, parts);
  const readings = new TableWriter(parts, label);
  const hours = new TableWriter(parts, { ...label, space: 'hours', shelf: 'hours' });
  let goneBeforeDay = noDay;
  let gaps: readonly HistoryGap[] = [];
  for await (const { key, cursorsWithKey } of walkKeys(openCursors(tables, parts), firstDay, pause)) {
    const youngLayers = await view.readingLayers(cursorsWithKey, key);
    if (youngLayers.length === 0) continue;
    // A day is gone if its raw readings were deleted, so that only its summaries remain.
    const isGone = key.day < view.manifest.goneBeforeDay;
    const isRetained = key.day >= firstReadingsDay;
    const settledLayers = isGone ? [] : await view.readingLayers(settledCursors, key);
    const storedSummaries = (await view.findHours(isGone || settledLayers.length > 0 ? summaryCursors : [], key))
      ?.bytes;
    const builder = new HourBuilder(isGone ? storedSummaries : undefined, pause);
    const target = { key, writer: isRetained ? readings : undefined, builder, parts };
    // Normally the settled readings stay where they are, and only the late ones are written. But if a day had very few
    // readings, they exist only inside its summaries (`hasAllReadings`). Those summaries are about to be replaced, so
    // the whole day must be written again.
    const bytes =
      settledLayers.length === 0 || hasAllReadings(storedSummaries)
        ? await writeDay(target, [...settledLayers, ...youngLayers])
        : await writeLate(target, youngLayers, [
            ...settledLayers,
            ...(await view.readingLayers(secondPassCursors, key)),
          ]);
    if (bytes !== undefined) {
      await hours.add({ ...key, firstMs: key.day * dayMs, lastMs: (key.day + 1) * dayMs - 1, bytes });
    }
    if (!isRetained) goneBeforeDay = key.day + 1;
    if (builder.refused === 0) continue;
    parts.onTooLate(builder.refused);
    gaps = joinGaps([...gaps, gapOfDays(key.day, key.day, 'too-late')]);
  }
  return { added: [...(await readings.finish()), ...(await hours.finish())], goneBeforeDay, gaps };
}

/** The destination of the readings of one device and day. */
interface DayTarget {
  readonly key: BlockKey;
  /** Writer of the raw readings, or `undefined` if they are too old to be retained. */
  readonly writer: TableWriter | undefined;
  readonly builder: HourBuilder;
  readonly parts: JobParts;
}

/**
 * Writes the readings of a day. If they are so few that their summaries contain them all, it writes only a reference to
 * those. Returns the summaries.
 */
async function writeDay(
  { key, writer, builder, parts }: DayTarget,
  layers: readonly Layer<Column>[],
): Promise<Uint8Array | undefined> {
  const chunks = mergeReadings(layers, parts);
  // A reference is not possible on a gone day: its summaries also include deleted readings, so the present ones could
  // not be recovered from them.
  let mayWriteReference = key.day >= parts.view.manifest.goneBeforeDay;
  for (let chunk = await chunks.next(); chunk.done !== true; mayWriteReference = false) {
    const columns = chunk.value;
    chunk = await chunks.next();
    const complete = mayWriteReference && chunk.done === true ? encodeCompleteHours(columns) : undefined;
    if (complete !== undefined) {
      await writer?.add({ ...key, ...readingsShape.times(columns), bytes: encodeReference() });
      return complete;
    }
    await writer?.addRows(key, readingsShape, columns);
    await builder.add(columns);
  }
  return builder.finishForStorage();
}

/** Writes only the late readings, and returns the summaries of all readings. */
async function writeLate(
  { key, writer, builder, parts }: DayTarget,
  late: readonly Layer<Column>[],
  all: readonly Layer<Column>[],
): Promise<Uint8Array | undefined> {
  for await (const columns of mergeReadings(late, parts)) {
    await writer?.addRows(key, readingsShape, columns);
    await parts.pause();
  }
  for await (const columns of mergeReadings(all, parts)) await builder.add(columns);
  return builder.finishForStorage();
}

function mergeReadings(layers: readonly Layer<Column>[], { pause }: JobParts): AsyncGenerator<readonly Column[], void> {
  return resizeChunks(readingsShape, mergeLayers(readingsShape, layers, pause));
}

function openCursors(tables: readonly Table[], { view }: JobParts): readonly RunCursor[] {
  return tablesToRuns(tables).map((run) => new RunCursor(view.pages, run, wholeRun));
}

/**
 * Yields each key in order, with the cursors that have it. Blocks of the key that the caller does not consume are
 * skipped.
 */
async function* walkKeys(
  cursors: readonly RunCursor[],
  firstDay: number,
  pause: () => Promise<void>,
): AsyncGenerator<{ readonly key: BlockKey; readonly cursorsWithKey: readonly RunCursor[] }, void> {
  for (let from: BlockKey = { day: firstDay, device: '' }; ;) {
    let key: BlockKey | undefined;
    let cursorsWithKey: RunCursor[] = [];
    for (const cursor of cursors) {
      const block = await cursor.peek(from);
      if (block === undefined) continue;
      const order = key === undefined ? -1 : compareKeys(block, key);
      if (order < 0) [key, cursorsWithKey] = [{ day: block.day, device: block.device }, []];
      if (order <= 0) cursorsWithKey.push(cursor);
    }
    if (key === undefined) return;
    yield { key, cursorsWithKey };
    await pause();
    // The smallest key after this one.
    from = { day: key.day, device: `${key.device}\0` };
  }
}
