import { must } from '../../../base/assert.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import type { HistoryEntry, HistoryPoint } from '../api.ts';
import { type Column, columnsToPoints, selectColumns } from '../blocks/columns.ts';
import { hoursSuffice } from '../blocks/device-summarizer.ts';
import type { DeviceSummaries, StoreEntryQuery, StoreQuery, StoreRange, StoreSelection } from '../history-store.ts';
import { checkScanCost } from '../machine/query-cost.ts';
import { toBatches, toSummaryBatches } from './batches.ts';
import { type Layer, mergeLayers, rowsToLayer } from './layers.ts';
import { HourBuilder } from './hour-builder.ts';
import { type BlockKey, compareKeys, dayMs, dayOf, type Space, type Table } from './machine/manifest.ts';
import { findFirst, type PageRef } from './machine/pages.ts';
import { firstRetainedDay, type HistoryRetention } from './machine/plan-job.ts';
import { entriesShape, readingsShape } from './shapes.ts';
import { SummaryGroup } from './summary-group.ts';
import type { RunCursor, RunRange } from './run-cursor.ts';
import type { StoreView } from './store-view.ts';

export interface ReaderParts extends HistoryRetention {
  /**
   * Returns the latest view. Each step of a query takes a new one, so that a slow reader does not depend on replaced
   * tables.
   */
  readonly view: () => StoreView;
  readonly nowMs: number;
  /** Yields to the event loop. Throws if the query was cancelled. */
  readonly pause: () => Promise<void>;
}

/** Number of devices that are summarized together. Grouping saves reads, because neighbouring devices share pages. */
const groupDevicesMax = 1024;
/**
 * Maximum number of devices whose entries are read from their own blocks. For more, one scan of the timeline is cheaper
 * than a merge.
 */
const mergedDevicesMax = 16;

/**
 * Runs one query on the leader of an embedded history. `HistoryLeader.query` creates a reader per query.
 *
 * The reader works day by day. For each device it merges three sources, where newer data wins: the *settled* tables of
 * past days (in the stream `days`), the *young* tables of recent flushes, and the *fresh* buffers in memory. Readings
 * in the last two count as *late*, because the stored hourly summaries do not include them yet. It yields results in
 * batches, and pauses often so that it does not block the node.
 *
 * `summarize` uses the hourly summaries instead of raw readings if the day's readings were deleted (it is *gone*), or
 * if the summaries give the exact result and there are no late readings. It estimates its cost from the indexes first,
 * and refuses a query that would read too much.
 */
export class StoreReader {
  readonly #parts: ReaderParts;

  constructor(parts: ReaderParts) {
    this.#parts = parts;
  }

  async *summarize(query: StoreQuery): AsyncGenerator<readonly DeviceSummaries[], void> {
    const days = await this.#planSummaries(query);
    for (let at = 0; at < query.devices.length; at += groupDevicesMax) {
      const group = new SummaryGroup(query.devices.slice(at, at + groupDevicesMax), query);
      for (const day of days) yield* this.#summarizeDay(query, day, group);
      yield* this.#takeSummaries(group);
    }
  }

  async *readPoints(selection: StoreSelection): AsyncGenerator<readonly HistoryPoint[], void> {
    const { fromMs, toMs, properties } = selection;
    const { pause, nowMs, keepMs } = this.#parts;
    const days = await listDays(this.#parts.view(), 'readings', selection, firstRetainedDay(nowMs, keepMs));
    for (const device of selection.devices) {
      for (const day of days) {
        const view = this.#parts.view();
        const { goneBeforeDay, goneRank = 0 } = view.manifest;
        const key = { day, device };
        // Raw readings before `goneBeforeDay` were deleted, but such a day is queried again if the retention was raised
        // since. Leftovers in older tables may be outdated values, so use only the tables that were flushed after the
        // deletion, which have a rank above `goneRank`.
        const cursors = openCursors(view, 'readings', { last: key, fromMs, toMs }).filter(
          ({ table }) => day >= goneBeforeDay || (table?.rank ?? 0) > goneRank,
        );
        const stored = await view.readingLayers(cursors, key, properties);
        for await (const columns of mergeLayers(
          readingsShape,
          [...stored, ...findBufferLayers(view, key, properties)],
          pause,
        )) {
          yield* toBatches(columnsToPoints(device, readingsShape.slice(columns, fromMs, toMs)), () => columns.length);
        }
        await pause();
      }
    }
  }

  async *readEntries(query: StoreEntryQuery): AsyncGenerator<readonly HistoryEntry[], void> {
    const { fromMs, toMs, kinds, name, devices } = query;
    const { pause, nowMs, keepMs } = this.#parts;
    const requested = devices && new Set(devices);
    const matches = (entry: HistoryEntry): boolean =>
      kinds.includes(entry.kind) && (name ?? entry.name) === entry.name && requested?.has(entry.device) !== false;
    const byDevice = devices !== undefined && devices.length <= mergedDevicesMax;
    // Entries are stored twice: by device, and in the timeline, whose blocks have an empty device name.
    const [space, blockDevices] = byDevice ? (['entries', devices] as const) : (['timeline', ['']] as const);
    for (const day of await listDays(
      this.#parts.view(),
      space,
      { devices: blockDevices, fromMs, toMs },
      firstRetainedDay(nowMs, keepMs),
    )) {
      const view = this.#parts.view();
      const layers: Layer<HistoryEntry>[] = [];
      for (const device of blockDevices) {
        const key = { day, device };
        layers.push(...(await view.entryLayers(openCursors(view, space, { last: key, fromMs, toMs }), key, space)));
      }
      for (const fresh of view.buffers) {
        const all = fresh.days.get(day)?.entries ?? new Map<string, HistoryEntry[]>();
        const validDevices = (byDevice ? blockDevices : [...all.keys()]).filter((device) =>
          view.validBuffersOf(device).includes(fresh),
        );
        const lists = validDevices.map((device) =>
          entriesShape.slice(all.get(device) ?? [], fromMs, toMs).filter(matches),
        );
        layers.push(rowsToLayer(entriesShape, entriesShape.merge(lists)));
        await pause();
      }
      for await (const entries of mergeLayers(entriesShape, layers, pause)) {
        // An entry counts as 32 values towards the size of a batch.
        yield* toBatches(entriesShape.slice(entries, fromMs, toMs).filter(matches), () => 32);
      }
    }
  }

  async *#summarizeDay(
    query: StoreQuery,
    day: number,
    group: SummaryGroup,
  ): AsyncGenerator<readonly DeviceSummaries[], void> {
    const { pause } = this.#parts;
    const view = this.#parts.view();
    const isGone = day < view.manifest.goneBeforeDay;
    const summariesSuffice = hoursSuffice(query, day * dayMs, (day + 1) * dayMs);
    const last = { day, device: group.devices.at(-1) ?? '' };
    const times = isGone ? { fromMs: -Infinity, toMs: Infinity } : { fromMs: query.fromMs, toMs: query.toMs };
    const selected = { ...times, devices: group.devices };
    const range = { ...times, last, needs: (ref: PageRef) => ref.day === day && pageMayMatch(ref, selected) };
    const young = view.cursors('readings', 'young', day, range);
    // If the hourly summaries suffice, do not read ahead: only a device with late readings needs its settled ones.
    const settled = view.cursors('readings', 'days', day, summariesSuffice ? { ...times, last } : range);
    const summaryCursors = view.cursors('hours', 'hours', day, range);
    for (const summarizer of group.summarizers) {
      const key = { day, device: summarizer.device };
      const isGroupFull = group.createCounter(summarizer);
      const late = young.length === 0 ? [] : await view.readingLayers(young, key, query.properties);
      late.push(...findBufferLayers(view, key, query.properties));
      if (isGone || (summariesSuffice && late.length === 0)) {
        const stored = (await view.findHours(summaryCursors, key))?.bytes;
        for await (const block of this.#addLate(stored, late)) {
          yield* this.#addInParts(summarizer.addHours(block), group, isGroupFull);
        }
      } else {
        const layers = [...(await view.readingLayers(settled, key, query.properties, summaryCursors)), ...late];
        for await (const columns of mergeLayers(readingsShape, layers, pause)) {
          summarizer.addReadings(columns);
          if (isGroupFull()) yield* this.#takeSummaries(group);
        }
      }
      if (isGroupFull()) yield* this.#takeSummaries(group);
      await pause();
    }
  }

  async *#addInParts(
    slices: Sliced<void>,
    group: SummaryGroup,
    isGroupFull: () => boolean,
  ): AsyncGenerator<readonly DeviceSummaries[], void> {
    for (const _ of slices) {
      if (isGroupFull()) yield* this.#takeSummaries(group);
      await this.#parts.pause();
    }
  }

  async *#takeSummaries(group: SummaryGroup): AsyncGenerator<readonly DeviceSummaries[], void> {
    for (const batch of toSummaryBatches(group.take())) {
      // Pause first, because the caller processes the batch in the same turn of the event loop.
      await this.#parts.pause();
      yield batch;
    }
  }

  /**
   * Adds late readings to a block of hourly summaries. Yields one block, or several in time order if the summaries are
   * too large for one.
   */
  async *#addLate(base: Uint8Array | undefined, late: readonly Layer<Column>[]): AsyncGenerator<Uint8Array, void> {
    const { pause } = this.#parts;
    if (late.length === 0) {
      if (base !== undefined) yield base;
      return;
    }
    let builder = new HourBuilder(base, pause);
    for await (const columns of mergeLayers(readingsShape, late, pause)) {
      if (builder.isFull) {
        yield must(await builder.finish(), 'the block of a full builder');
        builder = new HourBuilder(undefined, pause);
      }
      await builder.add(columns);
    }
    const last = await builder.finish();
    if (last !== undefined) yield last;
  }

  /**
   * Returns the days that may have data. Throws `too-large` as soon as the indexes show that there are too many pages
   * to read.
   */
  async #planSummaries(query: StoreQuery): Promise<readonly number[]> {
    const view = this.#parts.view();
    const firstDay = firstRetainedDay(this.#parts.nowMs, this.#parts.keepSummariesMs);
    const days = findBufferedDays(view, query, firstDay);
    const cost = { readingBytes: 0, hourBytes: 0 };
    const { costFactor = 1 } = query;
    // A device with at most two readings per hour stores them only inside its hourly summaries. A query for raw
    // readings may therefore have to read the pages of summaries instead, whose size is counted here.
    let referencedBytes = 0;
    const usesSummaries = (day: number): boolean =>
      day < view.manifest.goneBeforeDay || hoursSuffice(query, day * dayMs, (day + 1) * dayMs);
    for (const table of view.manifest.tables) {
      if ((table.space !== 'readings' && table.space !== 'hours') || !tableMayMatch(table, query, firstDay)) continue;
      // Young tables are always read. Otherwise a day is read either from its summaries or from its raw readings.
      const isRead = (day: number): boolean =>
        table.shelf === 'young' || usesSummaries(day) === (table.space === 'hours');
      if (table.space === 'readings' && table.first.day === table.last.day && !isRead(table.first.day)) continue;
      for (const ref of await view.pages.index(table)) {
        if (ref.day < firstDay || !pageMayMatch(ref, query)) continue;
        if (isRead(ref.day)) {
          days.add(ref.day);
          cost[table.space === 'hours' ? 'hourBytes' : 'readingBytes'] += ref.bytes * costFactor;
        } else if (table.space === 'hours') referencedBytes += ref.bytes * costFactor;
      }
      checkScanCost({ ...cost, readingBytes: Math.max(cost.readingBytes, referencedBytes) });
      await this.#parts.pause();
    }
    return [...days].toSorted((left, right) => left - right);
  }
}

/** Returns the days from `firstDay` on that may have blocks of these devices, in increasing order. */
export async function listDays(
  view: StoreView,
  space: Space,
  range: StoreRange,
  firstDay: number,
): Promise<readonly number[]> {
  const days = findBufferedDays(view, range, firstDay);
  for (const table of view.manifest.tables) {
    if (table.space !== space || !tableMayMatch(table, range, firstDay)) continue;
    if (table.first.day === table.last.day) days.add(table.first.day);
    else {
      const refs = await view.pages.index(table);
      for (const ref of refs) if (ref.day >= firstDay && pageMayMatch(ref, range)) days.add(ref.day);
    }
  }
  return [...days].toSorted((left, right) => left - right);
}

function openCursors(view: StoreView, space: Space, range: RunRange): readonly RunCursor[] {
  return [
    ...view.cursors(space, 'days', range.last.day, range),
    ...view.cursors(space, 'young', range.last.day, range),
  ];
}

function findBufferLayers(
  view: StoreView,
  { day, device }: BlockKey,
  properties: readonly string[] | undefined,
): Layer<Column>[] {
  return view.validBuffersOf(device).flatMap(({ days }) => {
    const builder = days.get(day)?.readings.get(device);
    return builder === undefined ? [] : [rowsToLayer(readingsShape, selectColumns(builder.build(), properties))];
  });
}

function findBufferedDays({ buffers: fresh }: StoreView, { fromMs, toMs }: StoreRange, firstDay: number): Set<number> {
  const all = fresh.flatMap(({ days }) => [...days.keys()]);
  return new Set(all.filter((day) => day >= Math.max(firstDay, dayOf(fromMs)) && day * dayMs < toMs));
}

function tableMayMatch({ first, last }: Table, { devices, fromMs, toMs }: StoreRange, firstDay: number): boolean {
  if (last.day < Math.max(firstDay, dayOf(fromMs)) || first.day * dayMs >= toMs) return false;
  if (first.day !== last.day) return true;
  const device = devices[findFirst(devices, (name) => name >= first.device)];
  return device !== undefined && compareKeys({ day: last.day, device }, last) <= 0;
}

function pageMayMatch(ref: PageRef, { devices, fromMs, toMs }: StoreRange): boolean {
  if (ref.lastMs < fromMs || ref.firstMs >= toMs) return false;
  const device = devices[findFirst(devices, (name) => name >= ref.firstDevice)];
  return device !== undefined && device <= ref.device;
}
