/**
 * The flush of an embedded history, which is stored like an LSM tree: it writes the in-memory buffer to disk as sorted
 * tables. They go to the shelf `young`, the stream for newly flushed data. Readings and entries (events, commands,
 * connects and alarms) are written by day and device. Entries are written a second time as the `timeline`, by time
 * alone, for queries over many devices.
 */
import { finishWithPauses } from '../../../base/time/slices.ts';
import { type DeviceList, sortNames } from './machine/device-list.ts';
import type { FreshData } from './fresh-data.ts';
import type { BlockKey, Space, Table } from './machine/manifest.ts';
import { cutRows, entriesShape, readingsShape, type Shape } from './shapes.ts';
import { TableWriter, type WriterParts } from './table-writer.ts';

export interface FlushParts extends WriterParts {
  /** The number of this flush. Tables with a higher rank have newer data. */
  readonly rank: number;
  readonly nowMs: number;
  readonly pause: () => Promise<void>;
}

/** Writes a buffer of unflushed data, and returns the new tables. They take effect when the caller commits them. */
export async function flushData(fresh: FreshData, parts: FlushParts): Promise<readonly Table[]> {
  const { pause } = parts;
  const readings = openWriter('readings', parts);
  const entries = openWriter('entries', parts);
  const timeline = openWriter('timeline', parts);
  const write = async <Row>(
    writer: TableWriter,
    key: BlockKey,
    shape: Shape<Row>,
    all: readonly Row[],
  ): Promise<void> => {
    for (const rows of cutRows(shape, all)) {
      await writer.addRows(key, shape, rows);
      await pause();
    }
  };
  for (const [day, data] of [...fresh.days].toSorted(([left], [right]) => left - right)) {
    for (const device of await finishWithPauses(sortNames(data.readings.keys()), pause)) {
      await write(readings, { day, device }, readingsShape, data.readings.get(device)?.build() ?? []);
    }
    for (const device of await finishWithPauses(sortNames(data.entries.keys()), pause)) {
      await write(entries, { day, device }, entriesShape, entriesShape.merge([data.entries.get(device) ?? []]));
    }
    await write(timeline, { day, device: '' }, entriesShape, entriesShape.merge([...data.entries.values()]));
  }
  return [...(await readings.finish()), ...(await entries.finish()), ...(await timeline.finish())];
}

/** Writes the whole device list, without the devices whose data ends before `firstDay`. */
export async function flushNames(list: DeviceList, firstDay: number, parts: FlushParts): Promise<readonly Table[]> {
  const writer = openWriter('names', parts);
  for (const bytes of list.encode(firstDay)) {
    await writer.add({ day: 0, device: '', firstMs: 0, lastMs: 0, bytes });
    await parts.pause();
  }
  return writer.finish();
}

function openWriter(space: Space, parts: FlushParts): TableWriter {
  const { rank, nowMs } = parts;
  // `space` is the kind of data. `purged: rank` says that the table reflects all removals of devices up to this flush.
  return new TableWriter(parts, { space, shelf: 'young', rank, level: 0, purged: rank, sinceMs: nowMs });
}
