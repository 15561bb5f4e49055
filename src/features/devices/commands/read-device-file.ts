/**
 * Parses the files of `device import` into device names and directory entries. CSV files are often edited in
 * spreadsheets, so the parser finds the header and the delimiter itself, skips rows of units and totals, and refuses
 * values that a spreadsheet has damaged, such as a long id that was rounded to `1.23E+14`.
 */
import { CsvError, parse } from 'csv-parse/sync';
import { dataDepthMax } from '../../../base/data.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import { describeGiven, withoutUndefined } from '../../../base/option-checks.ts';
import { parseExactJson } from '../../../base/parse-json.ts';
import { isRecord } from '../../../config/field-errors.ts';
import { checkCells, createTableDecoder, isFillerRow, isTotalCaption } from '../../../config/table-text.ts';
import { checkOptionNames } from '../../../config/option-names.ts';
import { checkEntry } from '../directory/device-entry.ts';
import { toName } from '../directory/device-name.ts';
import type { DeviceEntry } from '../api.ts';
import type { ProductModel, ValueModel } from '../api/product.ts';
import { isRounded, restTitle, unprotectCell } from './device-cells.ts';
import { type Column, findColumns } from './device-columns.ts';
import { checkUnambiguousNumber, SettingFormats, withSettings } from './setting-cells.ts';

/** A parsed row of a device file, or the reason why it is invalid. `line` is the line on which the row begins. */
export type DeviceRow = { readonly line: number } & (
  | { readonly device: string; readonly entry: DeviceEntry }
  | { readonly fault: string }
);

/** A device file whose header has been parsed. */
export interface DeviceFile {
  /** The columns of a CSV file. Empty for JSON lines. */
  readonly columns: readonly Column[];
  readonly delimiter?: string;
  /** The rows, parsed lazily. They can be iterated only once. */
  readonly rows: AsyncIterable<DeviceRow>;
  /** Notes about skipped rows. The list grows while the rows are read. */
  readonly notes: string[];
}

export interface DeviceFileOptions {
  readonly product?: string | undefined;
  readonly delimiter?: string | undefined;
  /** Product models. A column becomes a setting if the product of its row declares that setting. */
  readonly products?: readonly ProductModel[];
  /** Allows a device to appear again with other values. Applies only to JSON lines. */
  readonly allowsDuplicates?: boolean;
  /**
   * Set if the CSV was converted from a workbook: the values of its numeric cells. They always use a decimal point, so
   * they must not be used to guess how the user writes numbers in text cells.
   */
  readonly exact?: ReadonlySet<string>;
}

/** The header of a CSV file. `index` is its line, counted from 0. */
interface Header {
  readonly index: number;
  readonly delimiter: string;
  readonly columns: readonly Column[];
}

/** The columns as they are read for one product: those that match a setting of the product are settings. */
interface ProductColumns {
  readonly columns: readonly Column[];
  readonly settings: ProductModel['settings'];
}

/** Everything that is needed to read the rows. `product` is the default for rows that name none. */
interface Table extends Header {
  readonly product: string | undefined;
  readonly columnsByProduct: ReadonlyMap<string, ProductColumns>;
  readonly formats: SettingFormats;
  readonly notes: string[];
}

/** Number of lines that are searched for the header, because a title or similar may precede it. */
const titleLinesMax = 20;
/** Minimum number of characters that the CSV parser gets at a time. */
const chunkLength = 16_384;
/** Range of the entry hashes that `registerFirstRow` packs together with a line number. */
const entryHashRange = 2 ** 28;
/** Matches an empty line or a comment among JSON lines. */
const blankOrComment = /^\s*(?:$|#|\/\/)/;
/** Matches a cell in a row of units below the header, such as `°C`, `kWh` or `(mm)`. */
const unitCell = /^(?:-|%|°[CF]?|[kMm]?(?:Wh?|V|A|Pa|bar|g|m|s|l)|min|h|ppm|m³|[([].*[)\]])$/;
/** Matches a cell in a row of totals, such as `1,218.25` or `3 devices`. */
const sumCell = /^[-\p{Sc}\d.,'\s]+(?:(?<=\s)\S+)?$/u;
const lenientCsvOptions = { relax_column_count: true, relax_quotes: true, record_delimiter: '\n' } as const;

/**
 * Reads devices from CSV or JSON lines. Cells stay strings, unless their title marks them as JSON. Throws
 * `invalid-value` if the file as a whole cannot be read.
 */
export function readDeviceFile(bytes: Uint8Array, options: DeviceFileOptions = {}): DeviceFile {
  // The signature of a ZIP file, which includes XLSX.
  if (bytes[0] === 0x50 && bytes[1] === 0x4b && bytes[2] === 3) {
    throw invalid('this is a workbook or an archive: save it as CSV');
  }
  const decode = createTableDecoder();
  const text = decode(bytes, true).replaceAll(/\r\n?/g, '\n');
  if (/^\s*\[\s*\{/.test(text)) {
    throw invalid("this is a JSON list: put each device on a line of its own, as jq -c '.[]' does");
  }
  const lines = text.split('\n', titleLinesMax);
  const isJson = /^\s*\{\s*"/.test(lines.find((line) => !blankOrComment.test(line)) ?? '');
  if (isJson) return { columns: [], notes: [], rows: readJsonLines(text, options) };
  const header = checkHeader(findHeader(lines, options));
  const start = lines.slice(0, header.index + 1).join('\n').length + 1;
  const { product, products = [], exact } = options;
  const columnsByProduct = new Map<string, ProductColumns>();
  for (const model of products) {
    const { name, settings } = model;
    if (settings !== undefined) columnsByProduct.set(name, { settings, columns: withSettings(header.columns, model) });
  }
  // For the list of columns that the user sees: a column counts as a setting if any possible product declares it.
  const candidateColumns = [...columnsByProduct].flatMap(([name, { columns }]) =>
    name === (product ?? name) ? [columns] : [],
  );
  const columns = header.columns.map(
    (column, index) =>
      candidateColumns.find((productColumns) => productColumns[index]?.field === 'setting')?.[index] ?? column,
  );
  const formats = new SettingFormats(
    exact === undefined ? { delimiter: header.delimiter } : { numericCellValues: exact },
  );
  const table: Table = { ...header, product, columnsByProduct, formats, notes: [] };
  return { columns, delimiter: header.delimiter, notes: table.notes, rows: readRows(text.slice(start), table) };
}

/** Checks whether CSV has a header with an id column. */
export function hasDeviceHeader(text: string, options: DeviceFileOptions): boolean {
  return text.split('\n', titleLinesMax).some((line, index) => findHeaderIn(line, index, options) !== undefined);
}

async function* readJsonLines(
  text: string,
  { product, allowsDuplicates: takesRepeats = false }: DeviceFileOptions,
): AsyncGenerator<DeviceRow> {
  const seen = new Map<string, number>();
  const findRow = (json: string, line: number): DeviceRow | undefined => {
    try {
      const { device: rawName, entry } = readJsonRow(json, 'the line');
      const isId = typeof rawName === 'string' && !rawName.includes('/');
      const device = isId ? readName(product, rawName) : toName(rawName);
      checkEntry(device, entry);
      return takesRepeats || registerFirstRow(seen, device, entry, line) ? { line, device, entry } : undefined;
    } catch (error) {
      return { line, fault: withoutCode(errorText(error)) };
    }
  };
  let line = 0;
  for (const [json] of text.matchAll(/[^\n]*\n?/g)) {
    line += 1;
    const row = blankOrComment.test(json) ? undefined : findRow(json, line);
    if (row !== undefined) yield row;
  }
}

async function* readRows(body: string, table: Table): AsyncGenerator<DeviceRow> {
  learnFormats(body, table);
  const seen = new Map<string, number>();
  const findRow = (cells: readonly string[], line: number): DeviceRow | undefined => {
    try {
      const { device, entry } = readRow(table, cells);
      return registerFirstRow(seen, device, entry, line) ? { line, device, entry } : undefined;
    } catch (error) {
      return { line, fault: withoutCode(errorText(error)) };
    }
  };
  for (const { line, cells, skipped } of readRecords(body, table)) {
    // The parser's own message is not used, because it may quote a secret.
    if (cells === undefined) yield { line, fault: 'a quote is not closed, so the rest of the file was not read' };
    else if (skipped === undefined) {
      const row = findRow(cells, line);
      if (row !== undefined) yield row;
    } else table.notes.push(`skipped line ${line}, a row of ${skipped}`);
  }
}

/**
 * First pass: learns the number and date format of each setting column, because only the other cells of a column show
 * what `1.250` or `01/02/2030` means.
 */
function learnFormats(body: string, table: Table): void {
  if (![...table.columnsByProduct.values()].some(({ columns }) => columns.some(({ field }) => field === 'setting'))) {
    return;
  }
  for (const { cells = [], skipped } of readRecords(body, table)) {
    const product =
      cellOf(table, cells, 'product') || (table.product ?? cellOf(table, cells, 'id').replace(/\/.*/s, ''));
    const productColumns = table.columnsByProduct.get(product);
    if (productColumns === undefined || skipped !== undefined) continue;
    for (const [index, { field, key, title, isJson }] of productColumns.columns.entries()) {
      if (field !== 'setting' || isJson === true) continue;
      table.formats.learn(title, unprotectCell(cells[index] ?? ''), productColumns.settings?.[key]?.type);
    }
  }
}

/**
 * Yields the CSV records with their line numbers. `skipped` describes a row that is not a device, such as one of units
 * or totals. A record without `cells` stands for an unclosed quote.
 */
function* readRecords(
  body: string,
  header: Header,
): Generator<{ readonly line: number; readonly cells?: readonly string[]; readonly skipped?: string | undefined }> {
  const titles = header.columns.map(({ title }) => title);
  // Line numbers begin at 1, and the body begins after the header.
  let [line, deviceRowCount] = [header.index + 2, 0];
  for (let start = 0; start < body.length;) {
    const { records, end, hasUnclosedQuote } = readChunk(body, start, header.delimiter);
    for (const record of records) {
      // Spreadsheets write ="007" to preserve leading zeros.
      const cells = record.map((cell) => cell.trim().replace(/^="(.*)"$/, '$1'));
      // Skip rows without data, such as blank ones and repetitions of the header.
      if (!isFillerRow(cells, titles)) {
        const skipped = findSkipped(header, cells, deviceRowCount);
        yield { line, cells, skipped };
        deviceRowCount += Number(skipped === undefined);
      }
      line += record.join('').split('\n').length;
    }
    if (hasUnclosedQuote) yield { line };
    start = end;
  }
}

/**
 * Detects a row of units directly below the header, or a row of totals below some devices. Returns its description for
 * a note to the user.
 */
function findSkipped(header: Header, cells: readonly string[], deviceRowsAbove: number): string | undefined {
  const id = cellOf(header, cells, 'id');
  const filled = cells.filter((cell) => cell !== '');
  if (deviceRowsAbove === 0) return id === '' && filled.every((cell) => unitCell.test(cell)) ? 'units' : undefined;
  const [caption = '', ...sums] = filled;
  // A lower-case caption is not skipped, because a main meter may have the id `total`.
  if (!isTotalCaption(caption) || /^[a-z]/.test(caption) || !sums.every((cell) => sumCell.test(cell))) return undefined;
  if (id === caption) return `totals; if ${id} is a device, give it a product in its row`;
  // The id cell of a row of totals is empty, or has the number of devices, as in `3 devices`.
  return id === '' || id.split(' ')[0] === String(deviceRowsAbove) ? 'totals' : undefined;
}

function cellOf({ columns }: Header, cells: readonly string[], requestedField: Column['field']): string {
  return cells[columns.findIndex(({ field }) => field === requestedField)] ?? '';
}

/**
 * Parses the next chunk of lines. A chunk that ends inside quotes is extended, up to the end of the file. The parser's
 * stream API is not used, because the web console also runs this file in a browser.
 */
function readChunk(
  body: string,
  start: number,
  delimiter: string,
): { readonly records: readonly string[][]; readonly end: number; readonly hasUnclosedQuote: boolean } {
  for (let length = chunkLength; ; length *= 2) {
    const end = body.indexOf('\n', start + length) + 1 || body.length;
    const records: string[][] = [];
    const keep = (record: string[]): undefined => void records.push(record);
    try {
      parse(body.slice(start, end), {
        ...lenientCsvOptions,
        delimiter,
        ltrim: delimiter.trim() !== '',
        on_record: keep,
      });
      return { records, end, hasUnclosedQuote: false };
    } catch (error) {
      if (!(error instanceof CsvError)) throw error;
      if (end === body.length) return { records, end, hasUnclosedQuote: true };
    }
  }
}

/**
 * Returns true for the first row of a device, and false for an identical duplicate. Throws if an earlier row has other
 * values. The line and the hash are packed into one number, so that millions of devices fit in memory.
 */
function registerFirstRow(seen: Map<string, number>, device: string, entry: DeviceEntry, line: number): boolean {
  const hash = (hashText(JSON.stringify(entry)) >>> 0) % entryHashRange;
  const first = seen.get(device);
  if (first === undefined) seen.set(device, line * entryHashRange + hash);
  else if (first % entryHashRange !== hash) {
    throw invalid(`${device} is also in line ${Math.floor(first / entryHashRange)}, with other values`);
  }
  return first === undefined;
}

/**
 * Finds the first line that has an id column. A single word such as `Device` is treated as a caption if a header with
 * more columns follows.
 */
function findHeader(lines: readonly string[], options: DeviceFileOptions): Header {
  const headers = lines.flatMap((text, index) => findHeaderIn(text, index, options) ?? []);
  const header = headers.find(({ columns }) => columns.filter(({ title }) => title !== '').length > 1) ?? headers[0];
  if (header !== undefined) return header;
  throw invalid('no header with a column id was found; begin the file with a line such as product,id,password');
}

/** Tries to parse one line as the header, with the delimiter that yields the most columns. */
function findHeaderIn(
  text: string,
  index: number,
  { delimiter: requestedDelimiter, product }: DeviceFileOptions,
): Header | undefined {
  // Any punctuation in the line may be the delimiter. After the first line, `:` and `/` are excluded, or a data row
  // such as `sn:123` would look like a header with the id column `sn`.
  const delimiterCandidates = index === 0 ? /[^\p{L}\p{N}"_. ()*#-]/gu : /[^\p{L}\p{N}"_. ()*#:/-]/gu;
  const delimiters =
    requestedDelimiter === undefined
      ? new Set([',', ...(text.match(delimiterCandidates) ?? [])])
      : [requestedDelimiter.replace(/^(?:\\t|tab)$/, '\t')];
  return Array.from(delimiters, (delimiter) => {
    const [titles = []] = parse(text, {
      ...lenientCsvOptions,
      delimiter,
      ltrim: delimiter.trim() !== '',
      skip_records_with_error: true,
    });
    return {
      index,
      delimiter,
      columns: findColumns(
        titles.map((title) => title.trim()),
        product !== undefined,
      ),
    };
  })
    .filter(({ columns }) => columns.some(({ field }) => field === 'id'))
    .toSorted((one, other) => other.columns.length - one.columns.length)[0];
}

function checkHeader(header: Header): Header {
  checkCells(header.columns.map(({ title }) => title));
  const titles = new Map<string, string>();
  for (const { field, key, title } of header.columns) {
    const other = titles.get(`${field} ${key}`);
    if (other !== undefined && title !== '') {
      throw invalid(`line ${header.index + 1}: the columns ${other} and ${title} mean the same: rename one`);
    }
    titles.set(`${field} ${key}`, title);
  }
  return header;
}

function readRow(table: Table, cells: readonly string[]): { device: string; entry: DeviceEntry } {
  checkCells(cells);
  let { columns } = table;
  const orphanCellIndex = cells.findIndex((cell, index) => cell !== '' && (columns[index]?.title ?? '') === '');
  if (orphanCellIndex > 0) {
    throw invalid(`cell ${orphanCellIndex + 1} has no column; put text with a delimiter in quotes`);
  }
  // Returns `[key, value]` for each non-empty cell of a field.
  const cellsOf = (requestedField: Column['field']): (readonly [string, string])[] =>
    columns.flatMap(({ field, key, secondKey, title }, index) => {
      const cell = cells[index] ?? '';
      if (field !== requestedField || title === '' || cell === '') return [];
      // An export never contains secrets, so a leading apostrophe is part of the secret and not an escape.
      const text = field === 'secret' ? cell : unprotectCell(cell);
      return (secondKey === undefined ? [key] : [key, secondKey]).map((name) => [name, text] as const);
    });
  const firstCellOf = (field: Column['field']): string | undefined => cellsOf(field)[0]?.[1];
  // The `rest` column has, as JSON, whatever an export could not put into the other cells.
  const { device: jsonDevice, entry: jsonEntry } = readJsonRow(firstCellOf('rest') ?? '{}', `the cell ${restTitle}`);
  const isNamedInJson = jsonDevice !== undefined && firstCellOf('id') === undefined;
  const device = isNamedInJson
    ? toName(jsonDevice)
    : readName(firstCellOf('product') ?? table.product, firstCellOf('id'));
  const product = device.slice(0, device.indexOf('/'));
  const typed = table.columnsByProduct.get(product);
  // Now that the product is known, switch to its columns, in which its declared settings are recognized.
  if (typed !== undefined) ({ columns } = checkHeader({ ...table, columns: typed.columns }));
  const parent = firstCellOf('parent');
  if (isRounded(parent)) throw roundedError(`the parent to ${parent}`);
  for (const [name, secret] of cellsOf('secret')) checkSecret(name, secret);
  const enabled = readFlag(firstCellOf('enabled'));
  const settings = cellsOf('setting').map(([name, text]) => {
    const column = columns.find(({ field, key }) => field === 'setting' && key === name);
    return [name, column && readSettingCell(column, text, typed?.settings?.[name]?.type, table)] as const;
  });
  const cellEntry = withoutUndefined({
    parent: parent === undefined || parent.includes('/') ? parent : `${product}/${parent}`,
    labels: { ...jsonEntry.labels, ...Object.fromEntries([...readLabels(firstCellOf('labels')), ...cellsOf('label')]) },
    settings: { ...jsonEntry.settings, ...Object.fromEntries(settings) },
    secrets: { ...jsonEntry.secrets, ...Object.fromEntries(cellsOf('secret')) },
    disabled: enabled === undefined ? readFlag(firstCellOf('disabled')) : !enabled,
  });
  const entry = { ...jsonEntry, ...cellEntry };
  checkEntry(device, entry);
  return { device, entry };
}

function readSettingCell(
  { title, isJson }: Column,
  cell: string,
  type: ValueModel['type'] | undefined,
  { delimiter, formats }: Table,
): unknown {
  if (isJson === true) {
    checkUnambiguousNumber(title, cell, delimiter);
    return readJsonCell(title, cell);
  }
  if (type === undefined) return cell;
  if (type !== 'number' && isRounded(cell) && cell.includes('E')) throw roundedError(`${title} to ${cell}`);
  if (type === 'number' || type === 'integer') return formats.readNumber(title, cell);
  if (type === 'time') return formats.readTime(title, cell);
  return type === 'boolean' ? readFlag(cell) : cell;
}

function readJsonCell(title: string, cell: string): unknown {
  // JSON from an export has a lower-case `e` in exponents, so an upper-case one comes from a spreadsheet.
  if (isRounded(cell) && cell.includes('E')) throw roundedError(`${title} to ${cell}`);
  // A spreadsheet saves true as TRUE.
  if (/^(?:true|false)$/i.test(cell)) return cell.toLowerCase() === 'true';
  const found = describeGiven(cell);
  return readJsonText(cell, `${title} is ${found}: give JSON, such as 21.5 with a point, true, or a "text" in quotes`);
}

function roundedError(what: string): ClusterError {
  return invalid(`a spreadsheet has rounded ${what}: format the column as text`);
}

function checkSecret(name: string, secret: string): void {
  if (isRounded(secret)) throw roundedError(`the secret ${name}`);
  // A password that begins with a quote swallows all rows up to the next quote.
  if (name === 'password' && secret.includes('\n')) {
    throw invalid(
      `the password goes over ${secret.split('\n').length} lines: put it in quotes, and write its own quotes twice`,
    );
  }
}

function readName(product: string | undefined, id: string | undefined): string {
  if (id === undefined) throw invalid('the id is empty');
  if (isRounded(id)) throw roundedError(`the id to ${id}`);
  if (product !== undefined && id.startsWith(`${product}/`)) {
    throw invalid(`${id} has its product twice: give it only in the id, or only beside it`);
  }
  if (product === undefined && !id.includes('/')) {
    throw invalid(`${id} has no product: fill the column product, or give --product`);
  }
  return toName(product === undefined ? id : { product, id });
}

function readLabels(text = ''): readonly (readonly [string, string])[] {
  const words = text.split(/[,;|]/).filter((word) => word.trim() !== '');
  return words.map((word) => {
    const [, name = word, value = 'true'] = /^([^=:]+)[=:](.*)$/s.exec(word) ?? [];
    return [name.trim(), value.trim()];
  });
}

function readFlag(text: string | undefined): boolean | undefined {
  if (text === undefined) return undefined;
  if (/^(true|yes|y|1|x)$/i.test(text)) return true;
  if (/^(false|no|n|0)$/i.test(text)) return false;
  throw invalid(`${text} is neither true nor false`);
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}

const rowFields: ReadonlySet<string> = new Set(['device', 'entry']);

/**
 * Parses JSON in a device file. Invalid JSON throws with the message `errorMessage`, because the parser's own message
 * may quote a secret.
 */
function readJsonText(text: string, errorMessage: string): unknown {
  try {
    return parseExactJson(text, dataDepthMax + 2);
  } catch {
    throw new ClusterError('invalid-value', errorMessage);
  }
}

/** Parses `{ "device": …, "entry": … }`. The device name is not validated. */
function readJsonRow(text: string, what: string): { device: unknown; entry: DeviceEntry } {
  const errorMessage = `${what} is not a JSON object such as {"device":"boiler/b1","entry":{"labels":{"site":"north"}}}`;
  const row = readJsonText(text, errorMessage);
  if (!isRecord(row)) throw new ClusterError('invalid-value', errorMessage);
  checkOptionNames(row, rowFields, what);
  const { device, entry = {} } = row;
  if (!isRecord(entry)) throw new ClusterError('invalid-value', errorMessage);
  checkEntry('', entry);
  return { device, entry };
}
