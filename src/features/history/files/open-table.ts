import { hashText } from '../../../base/hash.ts';
import { type FileColumn, invalid } from './file-columns.ts';
import { cellToText } from './read-cells.ts';
import { type RepeatedHour, RepeatedHours } from './repeated-hours.ts';
import type { FileOptions } from './file-options.ts';
import { type FileRow, type ReadingsFile, RowReader, type TableLayout, type TableRow } from './row-reader.ts';
import { isTimeTitle } from './time-columns.ts';

/** A pass over a file. One or more `survey` passes detect the formats, and the `last` pass imports the rows. */
export type Pass = 'survey' | 'last';

/** A row, or the reason why it cannot be parsed. */
export type TableItem = TableRow | { readonly line: number; readonly fault: string };

/** The cells of a file, independent of its format. */
export interface Table extends TableLayout {
  /** Yields the rows in batches, from the start. */
  read(pass: Pass): AsyncIterable<readonly TableItem[]>;
}

/** Maximum number of rows that are checked for duplicates. */
const comparedMax = 200_000;

/**
 * Prepares a CSV, Excel or Parquet table for `scalebus readings import`. It first reads through the rows (a survey) to
 * detect the formats of times and numbers, and returns the file ready for reading. Rejects with `invalid-value` or
 * `invalid-options`.
 */
export async function openTable(table: Table, options: FileOptions): Promise<ReadingsFile> {
  const reader = new RowReader(table, options);
  const survey = async (onRow: (row: TableRow) => void): Promise<void> => {
    for await (const items of table.read('survey')) {
      for (const item of items) if ('cells' in item) onRow(item);
      options.onSurvey?.(items.at(-1)?.line ?? 0);
    }
  };
  let checker = new RowTimeChecker(reader, table.columns);
  await survey((row) => {
    reader.learn(row);
    if (!reader.times.dependsOnFile) checker.add(row);
  });
  // Some times can only be parsed once the whole file has been seen: whether 03/04 is in March or in April depends on
  // the other dates. The rows of such a file are compared in a second survey.
  if (reader.times.dependsOnFile) {
    reader.times.checkDateOrder();
    checker = new RowTimeChecker(reader, table.columns);
    await survey((row) => checker.add(row));
  }
  checker.skipped.check();
  const hasStandardTimeTitle = table.columns.some(({ role, title }) => role === 'time' && isTimeTitle(title));
  if (!hasStandardTimeTitle && (options.timeColumn ?? []).length === 0) checker.checkDuplicates();
  const hourByLine = checker.repeatedHours.resolve(options.repeatedHour);
  const repeated =
    hourByLine.size === 0
      ? []
      : [`${hourByLine.size} rows are in an hour that the clocks repeat, and go by their order`];
  const notes = [...checker.describe(), ...repeated, ...reader.describe()];
  return { columns: table.columns, notes, rows: readRows(table, reader, hourByLine) };
}

async function* readRows(
  table: Table,
  reader: RowReader,
  hours: ReadonlyMap<number, RepeatedHour>,
): AsyncGenerator<readonly FileRow[]> {
  for await (const items of table.read('last')) {
    yield items.map((item) => ('cells' in item ? reader.read(item, hours.get(item.line)) : item));
  }
}

/**
 * Compares the times of the rows of each series (a device, or one of its properties), to find duplicates and to resolve
 * the repeated hour of daylight saving time.
 */
class RowTimeChecker {
  readonly repeatedHours = new RepeatedHours();
  readonly skipped: SkippedColumns;
  readonly #reader: RowReader;
  /** Hash of the last row for each series and time. */
  readonly #hashes = new Map<string, number>();
  #first: TableRow | undefined;
  #duplicateCount = 0;
  #firstDuplicateLine: number | undefined;

  constructor(reader: RowReader, columns: readonly FileColumn[]) {
    this.skipped = new SkippedColumns(columns);
    this.#reader = reader;
  }

  add(row: TableRow): void {
    const { line, cells } = row;
    const found = this.#reader.locate(cells);
    if (found === undefined) return;
    // A row has two `timesMs` in the repeated hour. `clockMs` is its local time, and is undefined if it has a UTC
    // offset.
    const { series, timesMs, clockMs } = found;
    if (clockMs !== undefined) this.repeatedHours.add(series, { line, clockMs }, timesMs.length > 1);
    if (timesMs.length === 1) this.skipped.add(`${timesMs[0]} ${series}`, row);
    if (timesMs.length > 1 || this.#hashes.size + this.#duplicateCount >= comparedMax) return;
    this.#first ??= row;
    const [key, hash] = [`${timesMs[0]} ${series}`, hashText(cells.map(cellToText).join())];
    if ((this.#hashes.get(key) ?? hash) !== hash) {
      this.#duplicateCount += 1;
      this.#firstDuplicateLine ??= line;
    }
    this.#hashes.set(key, hash);
  }

  /**
   * Throws `invalid-value` if so many rows share a time that a column which distinguishes them must have been missed.
   */
  checkDuplicates(): void {
    if (this.#duplicateCount === 0 || 2 * this.#duplicateCount < this.#hashes.size) return;
    throw invalid(
      `many rows have the time of an earlier one, such as line ${this.#firstDuplicateLine}: for the column that tells them apart, give ` +
        '--rename TITLE=device or TITLE=property, or give --time-column for the date and again for the time of day',
    );
  }

  *describe(): Generator<string> {
    if (this.#first !== undefined) yield `times: ${this.#reader.times.describe(this.#first.cells)}`;
    if (this.#reader.times.isHourZeroMissing) {
      yield 'warning: hour 1 is read as 01:00; if it means 00:00 to 01:00, subtract 1 from the hours in the file';
    }
    if (this.#duplicateCount === 0) return;
    yield `warning: at least ${this.#duplicateCount} rows have the device and time of an earlier one, such as line ${this.#firstDuplicateLine}; the later value counts, unless you tell them apart with --rename TITLE=device or TITLE=property`;
  }
}

/**
 * Detects that ignoring a column would lose data. In a file with a `property` column, the import skips all columns that
 * it does not know. If two rows have the same device, property and time, and differ both in their value and in such a
 * column, for example `channel`, one would silently overwrite the other.
 */
class SkippedColumns {
  readonly #columns: readonly FileColumn[];
  readonly #titles: readonly string[];
  /**
   * For the first row of each series and time, the hashes of its skipped cells and of its other cells. Rows beyond
   * `comparedMax` are only looked up, not added.
   */
  readonly #hashes = new Map<string, readonly [skipped: number, read: number]>();
  #firstConflictLine: number | undefined;

  constructor(columns: readonly FileColumn[]) {
    const isLong = columns.some(({ role }) => role === 'property');
    this.#columns = columns;
    this.#titles = columns.filter(({ role }) => isLong && role === 'skipped').map(({ title }) => title);
  }

  add(key: string, { line, cells }: TableRow): void {
    if (this.#titles.length === 0) return;
    const hash = (isSkipped: boolean): number =>
      hashText(cells.filter((_, at) => (this.#columns[at]?.role === 'skipped') === isSkipped).join());
    const firstHashes = this.#hashes.get(key);
    if (firstHashes === undefined) {
      if (this.#hashes.size < comparedMax) this.#hashes.set(key, [hash(true), hash(false)]);
    } else if (firstHashes[0] !== hash(true) && firstHashes[1] !== hash(false)) this.#firstConflictLine ??= line;
  }

  /** Throws `invalid-value` if such a reading would overwrite another. */
  check(): void {
    if (this.#firstConflictLine === undefined) return;
    throw invalid(
      `line ${this.#firstConflictLine} would overwrite an earlier reading with another ${this.#titles.join(' or ')}: ` +
        'give --prefix-column TITLE to make that column part of the property, or --rename TITLE=device',
    );
  }
}
