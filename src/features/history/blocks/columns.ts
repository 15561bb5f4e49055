/**
 * The column form in which the embedded history buffers, merges and encodes the data of a device. A *reading* is the
 * value of one property at one time. Devices report *points*, with several properties for one time, whereas a *column*
 * has all times and values of one property.
 */
import { must } from '../../../base/assert.ts';
import type { HistoryPoint, HistoryValue } from '../api/history-data.ts';
import { countBefore } from '../machine/periods.ts';

/** The readings of one property of one device. Lists of columns are sorted by property, and contain no empty column. */
export interface Column {
  readonly property: string;
  /** Strictly increasing times, one for each value. */
  readonly timesMs: readonly number[];
  readonly values: readonly HistoryValue[];
}

interface MutableColumn {
  readonly property: string;
  readonly timesMs: number[];
  readonly values: HistoryValue[];
  /** False once a time was added out of order or twice. The column must then be sorted and deduplicated. */
  isRising: boolean;
}

/**
 * Estimated heap use of a column and of a reading. Arrays grow in steps, so a reading takes more than its two numbers.
 */
const columnHeapBytes = 480;
const readingHeapBytes = 24;

/** Collects the reports of one device into columns. Reports may be added in any order. */
export class ColumnsBuilder {
  readonly #columns = new Map<string, MutableColumn>();
  #readings = 0;
  #heapBytes = 0;

  /** Number of readings added, including those that a later one replaces. */
  get readings(): number {
    return this.#readings;
  }

  get properties(): number {
    return this.#columns.size;
  }

  /** Estimated heap use of the added readings. */
  get heapBytes(): number {
    return this.#heapBytes;
  }

  /** Adds a report. A reading replaces an earlier one with the same property and time. */
  add(timeMs: number, properties: HistoryPoint['properties']): void {
    for (const property in properties) {
      const value = properties[property];
      if (value === undefined) continue;
      const column = this.#columns.get(property) ?? this.#addColumn(property);
      const { timesMs, values } = column;
      if (timesMs.length > 0 && timeMs <= (timesMs[timesMs.length - 1] ?? 0)) column.isRising = false;
      timesMs.push(timeMs);
      values.push(value);
      this.#readings += 1;
      this.#heapBytes += readingHeapBytes;
      if (typeof value === 'string') this.#heapBytes += 16 + 2 * value.length;
      else if (typeof value === 'bigint') this.#heapBytes += 32;
    }
  }

  /** Returns a snapshot of the columns. Later calls of `add` do not change it. */
  build(): Column[] {
    return Array.from(this.#columns.values(), finishColumn).toSorted(byProperty);
  }

  #addColumn(property: string): MutableColumn {
    const column = { property, timesMs: [], values: [], isRising: true };
    this.#columns.set(property, column);
    this.#heapBytes += columnHeapBytes + 2 * property.length;
    return column;
  }
}

function finishColumn({ property, timesMs, values, isRising }: MutableColumn): Column {
  if (isRising) return { property, timesMs: timesMs.slice(), values: values.slice() };
  // The sort is stable, so the last of equal times is the one that was added last.
  const indexes = timesMs
    .map((_, at) => at)
    .toSorted((left, right) => (timesMs[left] ?? 0) - (timesMs[right] ?? 0))
    .filter((at, index, sorted) => timesMs[at] !== timesMs[sorted[index + 1] ?? -1]);
  return { property, timesMs: indexes.map((at) => timesMs[at] ?? 0), values: indexes.map((at) => values[at] ?? 0) };
}

/** Comparator for the order of columns in a list. */
export function byProperty(left: { readonly property: string }, right: { readonly property: string }): number {
  return left.property < right.property ? -1 : Number(left.property > right.property);
}

/** Merges several lists of columns (layers) of one device. For the same property and time, the later layer wins. */
export function mergeColumns(layers: readonly (readonly Column[])[]): Column[] {
  if (layers.length === 1) return [...(layers[0] ?? [])];
  const merged: Column[] = [];
  // The sort is stable, and fast for lists that are sorted already.
  const all = layers.flat().toSorted(byProperty);
  for (let start = 0, end = 1; start < all.length; start = end, end += 1) {
    const first = must(all[start], 'a column');
    while (all[end]?.property === first.property) end += 1;
    merged.push(end - start === 1 ? first : joinColumns(first.property, all.slice(start, end)));
  }
  return merged;
}

function joinColumns(property: string, parts: readonly Column[]): Column {
  const column: MutableColumn = { property, timesMs: [], values: [], isRising: true };
  for (const { timesMs, values } of parts) {
    if ((timesMs[0] ?? Infinity) <= (column.timesMs.at(-1) ?? -Infinity)) column.isRising = false;
    for (let at = 0; at < timesMs.length; at += 1) {
      column.timesMs.push(timesMs[at] ?? 0);
      column.values.push(values[at] ?? 0);
    }
  }
  return finishColumn(column);
}

/** Returns the readings in the range [`fromMs`, `toMs`). */
export function sliceColumns(columns: readonly Column[], fromMs: number, toMs: number): Column[] {
  const sliced: Column[] = [];
  for (const column of columns) {
    const { property, timesMs, values } = column;
    const start = countBefore(timesMs, fromMs);
    const end = countBefore(timesMs, toMs);
    if (start >= end) continue;
    if (end - start === timesMs.length) sliced.push(column);
    else sliced.push({ property, timesMs: timesMs.slice(start, end), values: values.slice(start, end) });
  }
  return sliced;
}

/** Whether a property equals one of `paths` or is nested below one. `undefined` selects all properties. */
export function isSelected(property: string, paths: readonly string[] | undefined): boolean {
  if (paths === undefined) return true;
  for (const path of paths) {
    if (property.startsWith(path) && (property.length === path.length || property[path.length] === '.')) return true;
  }
  return false;
}

/** Returns the columns that `paths` selects, as defined by `isSelected`. */
export function selectColumns(columns: readonly Column[], paths: readonly string[] | undefined): Column[] {
  return columns.filter(({ property }) => isSelected(property, paths));
}

/** Returns all times at which any column has a reading, in increasing order. */
export function listTimes(columns: readonly Column[]): readonly number[] {
  const first = columns[0]?.timesMs ?? [];
  const others = columns.filter(({ timesMs }) => !haveSameTimes(timesMs, first));
  if (others.length === 0) return first;
  const all = new Set(first);
  for (const { timesMs } of others) for (const timeMs of timesMs) all.add(timeMs);
  return Array.from(Float64Array.from(all).toSorted());
}

function haveSameTimes(left: readonly number[], right: readonly number[]): boolean {
  return left === right || (left.length === right.length && left.every((timeMs, at) => timeMs === right[at]));
}

/** Converts columns to one point per time, oldest first. */
export function columnsToPoints(device: string, columns: readonly Column[]): HistoryPoint[] {
  const allMs = listTimes(columns);
  const points = allMs.map((timeMs): HistoryPoint & { properties: Record<string, HistoryValue> } => ({
    device,
    timeMs,
    properties: {},
  }));
  for (const { property, timesMs, values } of columns) {
    const hasAllTimes = timesMs.length === allMs.length;
    for (let at = 0; at < timesMs.length; at += 1) {
      const properties = points[hasAllTimes ? at : countBefore(allMs, timesMs[at] ?? 0)]?.properties ?? {};
      const value = values[at] ?? 0;
      // A plain assignment to `__proto__` would be ignored.
      if (property === '__proto__') Object.defineProperty(properties, property, { value, enumerable: true });
      else properties[property] = value;
    }
  }
  return points;
}
