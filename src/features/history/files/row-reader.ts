import { checkCells } from '../../../config/table-text.js';
import { errorText, withoutCode } from '../../../core/errors.js';
import { describeGiven } from '../../../core/option-checks.js';
import { toName } from '../../devices/api/device-names.js';
import type { HistoryPoint, HistoryValue } from '../api.js';
import { flattenReadings } from '../intake/flatten-readings.js';
import type { Offsets } from '../../../core/time/zone-offsets.js';
import { openZone } from '../query/time-text.js';
import { type FileColumn, findColumns, invalid, type Role, valueRoles } from './file-columns.js';
import { cellToText, readTimeCell, readValueCell } from './read-cells.js';
import { unprotectText } from './spreadsheet-text.js';

/** What a person says about a file. */
export interface FileOptions {
  readonly device?: string | undefined;
  readonly product?: string | undefined;
  readonly zone?: string | undefined;
  readonly delimiter?: string | undefined;
  readonly sheet?: string | undefined;
  readonly decimalComma?: boolean | undefined;
  readonly decimalPoint?: boolean | undefined;
}

/** A row of a file, or what is wrong with it. `line` is where it begins. A row without any value has no point. */
export type FileRow = { readonly line: number } & (
  | { readonly point: HistoryPoint | undefined }
  | { readonly fault: string }
);

/** A file whose header was understood. */
export interface ReadingsFile {
  readonly columns: readonly FileColumn[];
  /** In batches. They are read when they are asked for, once. */
  readonly rows: AsyncIterable<readonly FileRow[]>;
  /** After the last row: what may have been misread. */
  readonly findWarning?: () => string | undefined;
}

const propertiesMax = 100_000;
/** Such as `1.250`, which is 1250 where a comma is the decimal sign. */
const groupedNumber = /^[+-]?[1-9]\d{0,2}\.\d{3}$/;
const numberWithPoint = /^[+-]?\d+\.\d+$/;

/** Makes points of the rows of one file. The cells of CSV are texts, and those of Parquet have types. */
export class RowReader {
  readonly columns: readonly FileColumn[];
  readonly offsetAt: Offsets | undefined;
  readonly #options: FileOptions;
  readonly #isCsv: boolean;
  readonly #places: ReadonlyMap<Role, number>;
  /** The properties that had numbers. A text among them is rather a mistake than a change of their type. */
  readonly #numbers = new Set<string>();
  /** Until a number shows that the point is the decimal sign. */
  #doubtsPoints: boolean;
  /** The properties that had whole numbers meanwhile. The others may come from a program that always writes three decimals. */
  readonly #wholes = new Set<string>();
  #doubted: string | undefined;

  /** Throws `invalid-value` or `invalid-options`. */
  constructor(titles: readonly string[], options: FileOptions, format: 'csv' | 'parquet', delimiter?: string) {
    // Spreadsheets take semicolons where the comma is the decimal sign.
    this.#doubtsPoints = delimiter === ';' && options.decimalPoint !== true;
    this.columns = findColumns(titles, format === 'csv' ? unprotectText : undefined);
    this.offsetAt = options.zone === undefined ? undefined : openZone(options.zone);
    this.#options = options;
    this.#isCsv = format === 'csv';
    this.#places = new Map(this.columns.map(({ role }, at) => [role, at]));
    if (!this.#places.has('device') && options.device === undefined) {
      throw invalid('no column has the name device: add one, or give --device');
    }
  }

  /** `toTimeMs` reads the cell of the time, where the file knows more about it than the cell says. */
  read(line: number, cells: readonly unknown[], toTimeMs?: (cell: unknown) => number): FileRow {
    this.#doubtsPoints &&= !cells.some((cell, at) => this.#showsDecimalPoint(cellToText(cell), at));
    try {
      if (this.#isCsv) checkCells(cells.map(cellToText));
      const stray = cells.findIndex((cell, at) => this.#isStray(cell, at));
      if (stray >= 0) throw invalid(`cell ${stray + 1} has no column; put text with a delimiter in quotes`);
      const device = this.#readDevice(cells);
      const at = this.#places.get('time') ?? 0;
      const timeMs = toTimeMs?.(cells[at]) ?? readTimeCell(cells[at], this.columns[at]?.title ?? '', this.offsetAt);
      const readings = this.#places.has('property') ? this.#readLong(cells) : this.#readWide(cells);
      if (readings.length === 0) return { line, point: undefined };
      return { line, point: { device, timeMs, properties: Object.fromEntries(readings) } };
    } catch (error) {
      return { line, fault: withoutCode(errorText(error)) };
    }
  }

  /** See `ReadingsFile.findWarning`. */
  findWarning(): string | undefined {
    if (!this.#doubtsPoints || this.#doubted === undefined) return undefined;
    return `${this.#doubted} was read with a decimal point. If it stands for thousands, remove such points and import again; else give --decimal-point`;
  }

  #checkThousands(path: string, cell: string): void {
    if (/^[+-]?\d{1,3}$/.test(cell) && this.#wholes.size < propertiesMax) this.#wholes.add(path);
    if (!groupedNumber.test(cell)) return;
    if (this.#wholes.has(path)) {
      throw invalid(`${cell} may have a point for thousands: remove such points, or else give --decimal-point`);
    }
    this.#doubted ??= cell;
  }

  #showsDecimalPoint(text: string, at: number): boolean {
    const role = this.columns[at]?.role;
    const isValue = role === 'reading' || role === 'value' || role === 'number';
    return isValue && numberWithPoint.test(text) && !groupedNumber.test(text);
  }

  /** Columns without a title may have row numbers, if they stand before all others. */
  #isStray(cell: unknown, at: number): boolean {
    if (cell === '' || (this.columns[at]?.role ?? 'unused') !== 'unused') return false;
    return at >= this.columns.findIndex(({ role }) => role !== 'unused') || !/^\d+$/.test(cellToText(cell));
  }

  #readName(cells: readonly unknown[], role: Role): string | undefined {
    const text = cellToText(cells[this.#places.get(role) ?? -1]);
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

  #readLong(cells: readonly unknown[]): readonly (readonly [string, HistoryValue])[] {
    const path = this.#readName(cells, 'property');
    if (path === undefined) throw invalid('the property is empty');
    const type = this.#readName(cells, 'type')?.toLowerCase() ?? '';
    const readings = valueRoles.flatMap((role) => {
      const cell = cells[this.#places.get(role) ?? -1];
      return this.#readCell(path, cell, role === 'value' ? type : role.replace('unsigned', ''));
    });
    if (readings.filter(([own]) => own === path).length > 1) throw invalid('the row has more than one value');
    return readings;
  }

  #readWide(cells: readonly unknown[]): readonly (readonly [string, HistoryValue])[] {
    return this.columns.flatMap(({ role, title }, at) =>
      role === 'reading' ? this.#readCell(title, cells[at], '') : [],
    );
  }

  #readCell(path: string, cell: unknown, type: string): readonly (readonly [string, HistoryValue])[] {
    if (cell === undefined || cell === null || Number.isNaN(cell)) return [];
    if (typeof cell === 'number' || typeof cell === 'bigint' || typeof cell === 'boolean') return [[path, cell]];
    if (typeof cell !== 'string') {
      const { properties, why } = flattenReadings({ cell });
      if (why !== undefined) throw invalid(`${path}: ${why}`);
      return Object.entries(properties).map(([own, value]) => [path + own.slice('cell'.length), value]);
    }
    if (!this.#isCsv && (type === '' || type === 'text')) return [[path, cell]];
    const value = this.#readText(path, cell, type);
    return value === undefined ? [] : [[path, value]];
  }

  #readText(path: string, cell: string, type: string): HistoryValue | undefined {
    try {
      const value = readValueCell(cell, type, this.#options.decimalComma === true);
      if (this.#doubtsPoints && typeof value === 'number') this.#checkThousands(path, cell);
      if (typeof value === 'number' && this.#numbers.size < propertiesMax) this.#numbers.add(path);
      if (typeof value !== 'string' || type !== '' || cell.startsWith("'") || !this.#numbers.has(path)) return value;
      throw invalid(`${describeGiven(cell)} is no number, as the other values are; a text begins with '`);
    } catch (error) {
      throw invalid(`${path}: ${withoutCode(errorText(error))}`);
    }
  }
}
