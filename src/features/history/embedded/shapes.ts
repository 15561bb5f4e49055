/** What merging must know of readings and of entries, so that one merge serves both. */
import { type Column, mergeColumns, sliceColumns } from '../blocks/columns.js';
import { decodeEntries, encodeEntries } from '../blocks/entry-block.js';
import { decodeReadings, encodeReadings } from '../blocks/reading-block.js';
import type { HistoryEntry } from '../api.js';

/** Rows are sorted by time. Without data, their list is empty. */
export interface Shape<Row> {
  /** Rows of one time that are stored. They cannot be cut, so they are merged in one step. */
  readonly tiedMax: number;
  readonly encode: (rows: readonly Row[]) => Uint8Array;
  readonly decode: (bytes: Uint8Array) => readonly Row[];
  /** The oldest layer comes first. What is there twice comes out once. */
  readonly merge: (layers: readonly (readonly Row[])[]) => readonly Row[];
  /** `toMs` is not included. */
  readonly slice: (rows: readonly Row[], fromMs: number, toMs: number) => readonly Row[];
  /** About the bytes before compression. */
  readonly weigh: (rows: readonly Row[]) => number;
  readonly times: (rows: readonly Row[]) => { readonly firstMs: number; readonly lastMs: number };
}

/** A block has about this weight at most, so that it is decoded within a few milliseconds. */
export const blockWeightMax: number = 128 * 1024;

/** A column with one reading takes much longer to encode than its bytes say. */
const columnWeightMin = 32;

/** The readings of one device. */
export const readingsShape: Shape<Column> = {
  tiedMax: 10_000,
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

/** Entries by time, then by device, then as they were stored. */
export const entriesShape: Shape<HistoryEntry> = {
  tiedMax: Infinity,
  encode: (entries) => encodeEntries(entries),
  decode: (bytes) => decodeEntries(bytes),
  merge: (layers) => dropRepetitions(layers.flat().toSorted(compareEntries)),
  slice: (entries, fromMs, toMs) => entries.filter(({ timeMs }) => timeMs >= fromMs && timeMs < toMs),
  weigh: (entries) => entries.reduce((sum, entry) => sum + weighEntry(entry), 0),
  times: (entries) => ({ firstMs: entries[0]?.timeMs ?? Infinity, lastMs: entries.at(-1)?.timeMs ?? -Infinity }),
};

/** See `Shape.weigh`. */
export function weighEntry({ device, name, value }: HistoryEntry): number {
  return 32 + device.length + name.length + valueToText(value).length;
}

/** Cuts rows by time into parts that make a block each. The rows of one time stay together. */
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

/** See `entriesShape`. */
export function compareEntries(left: HistoryEntry, right: HistoryEntry): number {
  if (left.timeMs !== right.timeMs) return left.timeMs - right.timeMs;
  if (left.device === right.device) return 0;
  return left.device < right.device ? -1 : 1;
}

/** An entry can arrive twice, as when an edge sends it at once and again from its stream. */
function dropRepetitions(sorted: readonly HistoryEntry[]): readonly HistoryEntry[] {
  const seen = new Set<string>();

  return sorted.filter((entry, at) => {
    if (!isTied(entry, sorted[at - 1])) {
      if (!isTied(entry, sorted[at + 1])) return true;
      seen.clear();
    }
    const { size } = seen;
    return seen.add(`${entry.kind} ${entry.name.length} ${entry.name}${valueToText(entry.value)}`).size > size;
  });
}

function isTied(entry: HistoryEntry, other: HistoryEntry | undefined): boolean {
  return other !== undefined && compareEntries(entry, other) === 0;
}

function valueToText(value: unknown): string {
  return JSON.stringify([value], (_name, part: unknown) => (typeof part === 'bigint' ? `${part}n` : part));
}
