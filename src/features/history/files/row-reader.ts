import type { NumberHints } from '../../../config/table-numbers.js';
import { checkCells, isTotalCaption } from '../../../config/table-text.js';
import { errorText, withoutCode } from '../../../base/errors.js';
import { describeGiven } from '../../../base/option-checks.js';
import { toName } from '../../devices/api/device-names.js';
import type { HistoryPoint, HistoryValue } from '../api.js';
import { flattenReadings } from '../intake/flatten-readings.js';
import { type FileColumn, invalid, type Role, valueRoles } from './file-columns.js';
import type { FileOptions } from './file-options.js';
import { cellToText, ValueReader } from './read-cells.js';
import type { RepeatedHour } from './repeated-hours.js';
import { unprotectText } from './spreadsheet-text.js';
import { type RowTime, TimeReader } from './time-reader.js';

/** The layout of a file, as detected from its header. */
export interface TableLayout extends NumberHints {
  readonly columns: readonly FileColumn[];
  readonly format: 'csv' | 'parquet';
}

/** A row of raw cells. CSV cells are strings, and Parquet cells are typed. */
export interface TableRow {
  readonly line: number;
  readonly cells: readonly unknown[];
}

/** A parsed row, an error, or a skipped row. `line` is where the row begins. A row without any value has no point. */
export type FileRow = { readonly line: number } & (
  | { readonly point: HistoryPoint | undefined }
  | { readonly fault: string }
  | { readonly skipped: 'units' | 'totals' }
);

/** A file whose header and formats have been detected. */
export interface ReadingsFile {
  readonly columns: readonly FileColumn[];
  /** The rows in batches. They are read lazily, and can be iterated only once. */
  readonly rows: AsyncIterable<readonly FileRow[]>;
  /** Notes for the user on how the cells are interpreted. */
  readonly notes: readonly string[];
}

/** A cell with a value. `type` is the type that the row declares, or empty if it must be inferred. */
type ValueCell = readonly [path: string, cell: unknown, type: string];

/**
 * Converts the rows of one file to points for `scalebus readings import`. A point has the values of one device at one
 * time. First pass every row to `learn`, which detects the formats of times and numbers, and only then call `read`.
 */
export class RowReader {
  readonly times: TimeReader;
  readonly values: ValueReader;
  readonly #columns: readonly FileColumn[];
  readonly #options: FileOptions;
  readonly #isCsv: boolean;
  /** Column index of each role. */
  readonly #indexes: ReadonlyMap<Role, number>;
  /** The first data line, below the header and any rows of units. */
  #dataLine = Infinity;

  /** Throws `invalid-value` or `invalid-options`. */
  constructor({ columns, format, delimiter, numericCellValues: exact }: TableLayout, options: FileOptions) {
    const decimalPoint = options.decimalPoint === true ? '.' : undefined;
    this.times = new TimeReader(columns, options);
    this.values = new ValueReader(
      { delimiter, numericCellValues: exact, decimalSeparator: options.decimalComma === true ? ',' : decimalPoint },
      options.unit,
    );
    this.#columns = columns;
    this.#options = options;
    this.#isCsv = format === 'csv';
    this.#indexes = new Map(columns.map(({ role }, at) => [role, at]));
    if (!this.#indexes.has('device') && options.device === undefined) {
      throw invalid('no column has the name device: give --device, or --rename TITLE=device');
    }
  }

  learn(row: TableRow): void {
    if (this.#findSkipped(row) !== undefined) return;
    this.#dataLine = Math.min(this.#dataLine, row.line);
    this.times.learn(row.cells);
    for (const [path, cell, type] of this.#listValues(row.cells)) {
      if (typeof cell === 'string' && (this.#isCsv || type !== '')) this.values.learn(path, cell, type);
    }
  }

  /** Returns the time of a row, and a key for its device and property. Returns `undefined` if the time is invalid. */
  locate(cells: readonly unknown[]): (RowTime & { readonly series: string }) | undefined {
    const names = (['product', 'device', 'property'] as const).map((role) => this.#readName(cells, role));
    try {
      return { series: names.join('\n'), ...this.times.read(cells) };
    } catch {
      // `read` reports the same error with its line.
      return undefined;
    }
  }

  /** Parses a row. `hour` resolves a time in the repeated hour at the end of daylight saving time. */
  read(row: TableRow, hour: RepeatedHour | undefined): FileRow {
    const { line, cells } = row;
    const skipped = this.#findSkipped(row);
    if (skipped !== undefined) return { line, skipped };
    try {
      if (this.#isCsv) checkCells(cells.map(cellToText));
      const untitledIndex = cells.findIndex((cell, at) => this.#isUntitledContent(cell, at));
      if (untitledIndex >= 0) {
        throw invalid(`cell ${untitledIndex + 1} has no column; put text with a delimiter in quotes`);
      }
      const [device, timeMs, readings] = [
        this.#readDevice(cells),
        this.#readTime(cells, hour),
        this.#readValues(cells),
      ];
      if (readings.length === 0) return { line, point: undefined };
      return { line, point: { device, timeMs, properties: Object.fromEntries(readings) } };
    } catch (error) {
      return { line, fault: withoutCode(errorText(error)) };
    }
  }

  /** Recognizes a CSV row that has no time and is no data: a row of totals, or a row of units above the data. */
  #findSkipped({ line, cells }: TableRow): 'units' | 'totals' | undefined {
    if (!this.#isCsv || /\d/.test(this.times.toText(cells))) return undefined;
    const strings = cells.map(cellToText);
    if (isTotalCaption(strings.find((text) => text !== '') ?? '')) return 'totals';
    const hasData = this.#readName(cells, 'device') !== undefined || strings.some((text) => /^-?[\d.,]+$/.test(text));
    return line < this.#dataLine && !hasData ? 'units' : undefined;
  }

  #readTime(cells: readonly unknown[], hour: RepeatedHour | undefined): number {
    const [first = 0, second] = this.times.read(cells).timesMs;
    if (second === undefined || hour === 'first') return first;
    if (hour === 'second') return second;
    throw invalid(
      `the clocks repeat ${this.times.toText(cells)} in this zone, and the order of the rows does not decide: give --repeated-hour first or second`,
    );
  }

  /**
   * Whether a cell has content but no column title. Row numbers are allowed in untitled columns that come before all
   * others.
   */
  #isUntitledContent(cell: unknown, at: number): boolean {
    if (cell === '' || (this.#columns[at]?.role ?? 'unused') !== 'unused') return false;
    return at >= this.#columns.findIndex(({ role }) => role !== 'unused') || !/^\d+$/.test(cellToText(cell));
  }

  #readName(cells: readonly unknown[], role: Role): string | undefined {
    const text = cellToText(cells[this.#indexes.get(role) ?? -1]);
    if (text === '') return undefined;
    return this.#isCsv ? unprotectText(text) : text;
  }

  #readDevice(cells: readonly unknown[]): string {
    const id = this.#readName(cells, 'device') ?? this.#options.device;
    if (id === undefined) throw invalid('the device is empty');
    if (/^\d(?:[.,]\d+)?E\+\d+$/i.test(id)) {
      throw invalid(`a spreadsheet has rounded the device to ${id}: format the column as text`);
    }
    const product = this.#readName(cells, 'product') ?? (id.includes('/') ? undefined : this.#options.product);
    if (product !== undefined) return toName(id.startsWith(`${product}/`) ? id : { product, id });
    if (id.includes('/')) return toName(id);
    throw invalid(`${describeGiven(id)} has no product: write it as product/id, or give --product`);
  }

  #listValues(cells: readonly unknown[]): readonly ValueCell[] {
    const path = this.#readName(cells, 'property') ?? '';
    const type = this.#readName(cells, 'type')?.toLowerCase() ?? '';
    const values: ValueCell[] = [];
    for (const [at, { role, title }] of this.#columns.entries()) {
      if (role === 'reading') values.push([title, cells[at], '']);
      else if (valueRoles.some((one) => one === role)) {
        values.push([path, cells[at], role === 'value' ? type : role.replace('unsigned', '')]);
      }
    }
    return values;
  }

  #readValues(cells: readonly unknown[]): readonly (readonly [string, HistoryValue])[] {
    const path = this.#readName(cells, 'property');
    if (path === undefined && this.#indexes.has('property')) throw invalid('the property is empty');
    const readings = this.#listValues(cells).flatMap((value) => this.#readCell(...value));
    if (readings.filter(([readingPath]) => readingPath === path).length > 1) {
      throw invalid('the row has more than one value');
    }
    return readings;
  }

  #readCell(path: string, cell: unknown, type: string): readonly (readonly [string, HistoryValue])[] {
    if (cell === undefined || cell === null || Number.isNaN(cell)) return [];
    if (typeof cell === 'number' || typeof cell === 'bigint' || typeof cell === 'boolean') return [[path, cell]];
    if (typeof cell !== 'string') {
      // A nested Parquet value becomes one reading for each leaf. `cell` is a temporary root, which `path` replaces.
      const { properties, dropReason: why } = flattenReadings({ cell });
      if (why !== undefined) throw invalid(`${path}: ${why}`);
      return Object.entries(properties).map(([nestedPath, value]) => [path + nestedPath.slice('cell'.length), value]);
    }
    if (!this.#isCsv && (type === '' || type === 'text')) return [[path, cell]];
    try {
      const value = this.values.read(path, cell, type);
      return value === undefined ? [] : [[path, value]];
    } catch (error) {
      throw invalid(`${path}: ${withoutCode(errorText(error))}`);
    }
  }
}
