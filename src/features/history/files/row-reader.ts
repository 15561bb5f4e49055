import type { NumberHints } from '../../../config/table-numbers.ts';
import { checkCells, isTotalCaption } from '../../../config/table-text.ts';
import { errorText, withoutCode } from '../../../base/errors.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { parseJson } from '../../../base/parse-json.ts';
import { checkDeclaredValue, type DeclaredProperty } from '../../devices/api/declared-property.ts';
import { toName } from '../../devices/api/device-names.ts';
import type { HistoryPoint, HistoryValue } from '../api.ts';
import { flattenReadings } from '../intake/flatten-readings.ts';
import { isValue } from '../intake/reading-limits.ts';
import { DeclaredNames, withPrefixes } from './declared-names.ts';
import { type FileColumn, invalid, type Role, valueRoles } from './file-columns.ts';
import type { FileOptions } from './file-options.ts';
import { cellToText, ValueReader } from './read-cells.ts';
import type { RepeatedHour } from './repeated-hours.ts';
import { SourceSeries } from './source-series.ts';
import { unprotectText } from './spreadsheet-text.ts';
import { type RowTime, TimeReader } from './time-reader.ts';

/** The layout of a file, as detected from its header. */
export interface TableLayout extends NumberHints {
  readonly columns: readonly FileColumn[];
  readonly format: 'csv' | 'parquet';
}

/** A row of raw cells. CSV cells are strings, and Parquet cells are typed. */
export interface TableRow {
  readonly line: number;
  readonly cells: readonly unknown[];
  /** The cells that the file marks as strings, although it is CSV. They are never taken for numbers or missing values. */
  readonly stringColumns?: ReadonlySet<number>;
  /** The quoted CSV cells that have lost whitespace in `cells`, by column. A value of the type `text` keeps it. */
  readonly untrimmed?: ReadonlyMap<number, string> | undefined;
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

/** A cell with a value. */
interface ValueCell {
  /** The property as the file names it. */
  readonly name: string;
  /** That name without the prefixes. */
  readonly field: string;
  /** The path under which the value is stored. */
  readonly path: string;
  readonly cell: unknown;
  /** The type that the row declares, or empty if it must be inferred. */
  readonly type: string;
  /** False if a string in the cell is the value itself, and needs no parsing. */
  readonly isParsed: boolean;
  readonly declared: DeclaredProperty | undefined;
}

type Reading = readonly [path: string, value: HistoryValue];

/**
 * Converts the rows of one file to points for `scalebus readings import`. A point has the values of one device at one
 * time. First pass every row to `learn`, which detects the formats of times and numbers, and only then call `read`.
 *
 * A value is stored as it would be if the device had reported it, so its product decides on its path, type and unit.
 * The exception is a value whose type is given by the row or by an apostrophe, as in our own exports. It keeps that
 * type and is not validated, so that an export can be restored after the product has changed.
 */
export class RowReader {
  readonly times: TimeReader;
  readonly #values: ValueReader;
  readonly #names: DeclaredNames;
  readonly #series: SourceSeries;
  readonly #columns: readonly FileColumn[];
  readonly #options: FileOptions;
  readonly #isCsv: boolean;
  /** Column index of each role. */
  readonly #indexes: ReadonlyMap<Role, number>;
  /** The indexes of the columns with the role `prefix`. */
  readonly #prefixIndexes: readonly number[];
  /** The first data line, below the header and any rows of units. */
  #dataLine = Infinity;

  /** Throws `invalid-value` or `invalid-options`. */
  constructor({ columns, format, delimiter, numericCellValues: exact }: TableLayout, options: FileOptions) {
    const decimalPoint = options.decimalPoint === true ? '.' : undefined;
    this.times = new TimeReader(columns, options);
    this.#names = new DeclaredNames(options.products ?? []);
    this.#series = new SourceSeries(columns, options.rename);
    this.#values = new ValueReader(
      { delimiter, numericCellValues: exact, decimalSeparator: options.decimalComma === true ? ',' : decimalPoint },
      options.unit,
    );
    this.#columns = columns;
    this.#options = options;
    this.#isCsv = format === 'csv';
    this.#indexes = new Map(columns.map(({ role }, at) => [role, at]));
    this.#prefixIndexes = columns.flatMap(({ role }, at) => (role === 'prefix' ? at : []));
    if (!this.#indexes.has('device') && options.device === undefined) {
      throw invalid('no column has the name device: give --device, or --rename TITLE=device');
    }
  }

  /** Throws `invalid-value` if the file would mix two series. */
  learn(row: TableRow): void {
    if (this.#findSkipped(row) !== undefined) return;
    this.#dataLine = Math.min(this.#dataLine, row.line);
    this.times.learn(row.cells);
    const values = this.#listValues(row);
    for (const { name, cell, type, isParsed, declared } of values) {
      if (typeof cell === 'string' && isParsed) this.#values.learn(name, cell, type, declared?.model);
    }
    this.#checkSeries(row, values);
  }

  /** Yields notes on how names and values are interpreted. */
  *describe(): Generator<string> {
    yield* this.#values.describe();
    yield* this.#names.describe();
  }

  /** Returns the time of a row, and a key for its device and property. Returns `undefined` if the time is invalid. */
  locate(cells: readonly unknown[]): (RowTime & { readonly series: string }) | undefined {
    const names = (['product', 'device', 'property'] as const).map((role) => this.#readName(cells, role));
    const keys = [...this.#readPrefixes(cells), ...this.#series.readKeys(cells)];
    try {
      return { series: [...names, ...keys].join('\n'), ...this.times.read(cells) };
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
      const [device, timeMs, readings] = [this.#readDevice(cells), this.#readTime(cells, hour), this.#readValues(row)];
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

  /** Returns the product of a row's device, without validating it. */
  #findProduct(cells: readonly unknown[]): string | undefined {
    const id = this.#readName(cells, 'device') ?? this.#options.device ?? '';
    return (
      this.#readName(cells, 'product') ?? (id.includes('/') ? id.slice(0, id.indexOf('/')) : this.#options.product)
    );
  }

  #readPrefixes(cells: readonly unknown[]): readonly string[] {
    return this.#prefixIndexes.map((at) => unprotectText(cellToText(cells[at]))).filter((text) => text !== '');
  }

  /** Lists the cells of a row that may have a value. */
  #listValues({ cells, stringColumns, untrimmed }: TableRow): readonly ValueCell[] {
    const property = this.#readName(cells, 'property') ?? '';
    const rowType = this.#readName(cells, 'type')?.toLowerCase() ?? '';
    const [product, prefixes] = [this.#findProduct(cells), this.#readPrefixes(cells)];
    const values: ValueCell[] = [];
    for (const [at, { role, title }] of this.#columns.entries()) {
      const written = untrimmed?.get(at) ?? cells[at];
      const type = findType(role, rowType);
      if (type === undefined || this.#isEmpty(written)) continue;
      const field = role === 'reading' ? title : property;
      const name = withPrefixes(prefixes, field);
      const isParsed = this.#isParsed(name, type, stringColumns?.has(at) === true);
      const { path, declared } = this.#names.resolve(product, prefixes, field);
      const cell = this.#values.isText(name, type, declared?.model) ? written : cells[at];
      if (!this.#isEmpty(cell)) values.push({ name, path, field, cell, type, isParsed, declared });
    }
    return values;
  }

  #isParsed(name: string, type: string, isMarkedAsString: boolean): boolean {
    return this.#isCsv ? !isMarkedAsString || this.#values.hasUnitFlag(name) : type !== '' && type !== 'text';
  }

  #isEmpty(cell: unknown): boolean {
    return cell === undefined || cell === null || Number.isNaN(cell) || (cell === '' && this.#isCsv);
  }

  #checkSeries({ cells }: TableRow, values: readonly ValueCell[]): void {
    if (!this.#series.hasKeys) return;
    const [product, id] = [this.#findProduct(cells), this.#readName(cells, 'device') ?? this.#options.device];
    // A row without a device is reported when it is read.
    if (id === undefined) return;
    const device = product === undefined || id.startsWith(`${product}/`) ? id : `${product}/${id}`;
    for (const value of values) this.#series.check(device, value, cells);
  }

  #readValues(row: TableRow): readonly Reading[] {
    const isLong = this.#indexes.has('property');
    if (isLong && this.#readName(row.cells, 'property') === undefined) throw invalid('the property is empty');
    const values = this.#listValues(row);
    // The survey of a pipe may not have come this far.
    this.#checkSeries(row, values);
    const readings = values.map((value) => this.#readCell(value)).filter(({ length }) => length > 0);
    if (isLong && readings.length > 1) throw invalid('the row has more than one value');
    return readings.flat();
  }

  #readCell(valueCell: ValueCell): readonly Reading[] {
    const { name, path, cell, type, isParsed, declared } = valueCell;
    const value = typeof cell === 'string' && isParsed ? this.#parse(name, cell, type, declared) : cell;
    if (value === undefined) return [];
    const hasOwnType = type !== '' || (typeof cell === 'string' && isParsed && cell.startsWith("'"));
    if (isValue(value) && (hasOwnType || (declared === undefined && isParsed))) return [[path, value]];
    return toReadings(valueCell, value);
  }

  #parse(name: string, cell: string, type: string, declared: DeclaredProperty | undefined): HistoryValue | undefined {
    try {
      return this.#values.read(name, cell, type, declared?.model);
    } catch (error) {
      throw invalid(`${name}: ${withoutCode(errorText(error))}`);
    }
  }
}

/** Returns the type that a column gives its cells, which may be empty, or `undefined` if it holds no values. */
function findType(role: Role, rowType: string): string | undefined {
  if (role === 'reading') return '';
  if (role === 'value') return rowType;
  return valueRoles.some((one) => one === role) ? role.replace('unsigned', '') : undefined;
}

/** Converts a value as a report would be: first by its product, and then to one reading for each leaf. */
function toReadings({ name, path, declared }: ValueCell, value: unknown): readonly Reading[] {
  const checked = declared && checkDeclaredValue(declared, parseIfNested(value, declared));
  if (checked?.isRefused === true) throw invalid(`${checked.why}, and the product refuses invalid values`);
  // `cell` is a temporary root, which the path of the property replaces.
  const { properties, dropReason: why } = flattenReadings({ cell: checked === undefined ? value : checked.value });
  if (why !== undefined) throw invalid(`${name}: ${why.replace(/^"cell"/, 'the value')}`);
  return Object.entries(properties).map(([nestedPath, leaf]) => [path + nestedPath.slice('cell'.length), leaf]);
}

/** Parses the JSON in which a flat file holds a declared list or object. */
function parseIfNested(value: unknown, { model }: DeclaredProperty): unknown {
  if (typeof value !== 'string' || (model.type !== 'list' && model.type !== 'object')) return value;
  try {
    return parseJson(value);
  } catch {
    // The string stays, and the product treats it as it treats any invalid value.
    return value;
  }
}
