/**
 * The operations on rows that the embedded history needs for merging, so that the same code merges both readings
 * (values of device properties) and entries (events, commands, connects and alarms). A block is the unit in which rows
 * are encoded and stored.
 */
import { type Column, mergeColumns, sliceColumns } from '../blocks/columns.ts';
import { decodeEntries, encodeEntries } from '../blocks/entry-block.ts';
import { decodeReadings, encodeReadings } from '../blocks/reading-block.ts';
import type { HistoryEntry } from '../api.ts';

/** Operations on lists of one type of row. The data in a list is sorted by time, and a list without data is empty. */
export interface Shape<Row> {
  /**
   * Maximum number of stored rows with the same timestamp. They cannot be split, so they are merged without yielding.
   */
  readonly sameTimeRowsMax: number;
  readonly encode: (rows: readonly Row[]) => Uint8Array;
  readonly decode: (bytes: Uint8Array) => readonly Row[];
  /** Merges several lists (layers), given oldest first, and removes duplicates. */
  readonly merge: (layers: readonly (readonly Row[])[]) => readonly Row[];
  /** Returns the data in [`fromMs`, `toMs`). */
  readonly slice: (rows: readonly Row[], fromMs: number, toMs: number) => readonly Row[];
  /** Estimates the size in bytes before compression. */
  readonly weigh: (rows: readonly Row[]) => number;
  readonly times: (rows: readonly Row[]) => { readonly firstMs: number; readonly lastMs: number };
}

/** Approximate maximum weight of a block, so that decoding it takes only a few milliseconds. */
export const blockWeightMax: number = 128 * 1024;

/** Minimum weight per column. A column with one reading takes much longer to encode than its size suggests. */
const columnWeightMin = 32;

/** Operations on the readings of one device, where each row is a column of one property. */
export const readingsShape: Shape<Column> = {
  sameTimeRowsMax: 10_000,
  encode: (columns) => encodeReadings(columns),
  decode: (bytes) => decodeReadings(bytes),
  merge: (layers) => mergeColumns(layers),
  slice: (columns, fromMs, toMs) => sliceColumns(columns, fromMs, toMs),
  weigh: (columns) => {
    let weight = 0;
    for (const { property, values } of columns) {
      weight += property.length + 8 * values.length;
      for (const value of values) if (typeof value === 'string') weight += value.length;
    }
    return Math.max(weight, columnWeightMin * columns.length);
  },
  times: (columns) => {
    let [firstMs, lastMs] = [Infinity, -Infinity];
    for (const { timesMs } of columns) {
      firstMs = Math.min(firstMs, timesMs[0] ?? Infinity);
      lastMs = Math.max(lastMs, timesMs.at(-1) ?? -Infinity);
    }
    return { firstMs, lastMs };
  },
};

/** Operations on entries, which are ordered by time, then by device, and then as they were stored. */
export const entriesShape: Shape<HistoryEntry> = {
  sameTimeRowsMax: Infinity,
  encode: (entries) => encodeEntries(entries),
  decode: (bytes) => decodeEntries(bytes),
  merge: (layers) => dropDuplicates(layers.flat().toSorted(compareEntries)),
  slice: (entries, fromMs, toMs) => entries.filter(({ timeMs }) => timeMs >= fromMs && timeMs < toMs),
  weigh: (entries) => entries.reduce((sum, entry) => sum + weighEntry(entry), 0),
  times: (entries) => ({ firstMs: entries[0]?.timeMs ?? Infinity, lastMs: entries.at(-1)?.timeMs ?? -Infinity }),
};

/** Estimates the size of an entry in bytes before compression. */
export function weighEntry({ device, name, value }: HistoryEntry): number {
  return 32 + device.length + name.length + valueToText(value).length;
}

/** Splits rows by time into parts of one block each. Rows with the same timestamp stay together. */
export function* cutRows<Row>(shape: Shape<Row>, rows: readonly Row[]): Generator<readonly Row[], void> {
  if (rows.length === 0) return;
  const { firstMs, lastMs } = shape.times(rows);
  if (firstMs === lastMs || shape.weigh(rows) <= blockWeightMax) {
    yield rows;
    return;
  }
  const middleMs = firstMs + Math.ceil((lastMs - firstMs) / 2);
  yield* cutRows(shape, shape.slice(rows, firstMs, middleMs));
  yield* cutRows(shape, shape.slice(rows, middleMs, lastMs + 1));
}

/** Orders entries by time, and then by device. */
export function compareEntries(left: HistoryEntry, right: HistoryEntry): number {
  if (left.timeMs !== right.timeMs) return left.timeMs - right.timeMs;
  if (left.device === right.device) return 0;
  return left.device < right.device ? -1 : 1;
}

/**
 * Removes duplicate entries. An entry can arrive twice, for example when an edge sends it directly and again from its
 * stream.
 */
function dropDuplicates(sorted: readonly HistoryEntry[]): readonly HistoryEntry[] {
  const seen = new Set<string>();

  return sorted.filter((entry, at) => {
    // Only entries with the same time and device can be duplicates. `seen` covers one such group at a time.
    if (!hasSameTimeAndDevice(entry, sorted[at - 1])) {
      if (!hasSameTimeAndDevice(entry, sorted[at + 1])) return true;
      seen.clear();
    }
    const { size } = seen;
    return seen.add(`${entry.kind} ${entry.name.length} ${entry.name}${valueToText(entry.value)}`).size > size;
  });
}

function hasSameTimeAndDevice(entry: HistoryEntry, other: HistoryEntry | undefined): boolean {
  return other !== undefined && compareEntries(entry, other) === 0;
}

function valueToText(value: unknown): string {
  return JSON.stringify([value], (_name, part: unknown) => (typeof part === 'bigint' ? `${part}n` : part));
}
