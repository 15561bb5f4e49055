import { type InfoRecord, Parser } from 'csv-parse';
import { assert } from '../../../base/assert.ts';
import { checkCells, createTableDecoder, isFillerRow } from '../../../config/table-text.ts';
import { readField } from '../../../base/errors.ts';
import { findColumns, invalid } from './file-columns.ts';
import { countLineEnds, findHeader, type Header, headLines, toSettings } from './find-header.ts';
import { type CsvRow, findInfluxVersion, InfluxTables } from './influx-tables.ts';
import { openTable, type Pass, type TableItem } from './open-table.ts';
import type { FileOptions } from './file-options.ts';
import type { ReadingsFile } from './row-reader.ts';
import { unprotectText } from './spreadsheet-text.ts';

/** The bytes of a CSV file, which can be read several times. */
export interface CsvSource {
  /** Yields the bytes from the start. */
  read(pass: Pass): AsyncIterable<Uint8Array>;
  /**
   * Number of characters after which a `survey` pass ends. Such a pass only detects the formats, and the `last` one
   * imports the rows.
   */
  readonly surveyLength?: number;
  /**
   * For a converted workbook, the values of its numeric cells. They always use a decimal point, so they say nothing
   * about the number format of its text cells.
   */
  readonly numericCells?: ReadonlySet<string>;
}

/**
 * How to read a file: the rows begin after `length` characters, which are `lines` lines. With `raw`, the parser also
 * provides the text of each row, which is slower.
 */
type RowStart = Pick<Header, 'delimiter' | 'length' | 'lines'> & { readonly raw: boolean };

const headLengthMax = 1_000_000;
/** Maximum length of a row, so that an unclosed quote does not pull the whole file into memory. */
const rowLengthMax = 4_000_000;

/**
 * Reads a CSV file of any size in UTF-8, UTF-16 or Windows-1252. Rejects with `invalid-value` if the file as a whole is
 * unreadable.
 */
export async function readCsv(source: CsvSource, options: FileOptions): Promise<ReadingsFile> {
  const { numericCells } = source;
  let [head, lines] = ['', 0];
  for await (const text of decodeText(source.read('survey'))) {
    [head, lines] = [head + text, lines + countLineEnds(text)];
    if (head.length >= headLengthMax || lines > 2 * headLines) break;
  }
  const header = findHeader(head, options);
  if (header === undefined) {
    throw invalid(
      'no header above a column of times was found: give its title with --time-column, or begin the file with a line such as device,time,temperature. ' +
        'The import reads only CSV (including the CSV exports of InfluxDB), .xlsx and Parquet files',
    );
  }
  checkCells(header.titles);
  const delimiter = numericCells === undefined ? header.delimiter : undefined;
  const influx = await surveyInflux(source, header, delimiter);
  const toItem = ({ line, cells: written }: CsvRow, raw: string): TableItem | undefined => {
    const cells = written.map(toCell);
    return isFillerRow(cells, header.titles) ? undefined : { line, cells, untrimmed: findUntrimmed(written, raw) };
  };
  const read = (pass: Pass): AsyncIterable<readonly TableItem[]> =>
    influx === undefined
      ? readRows(source, pass, { ...header, raw: true }, toItem)
      : readRows(source, pass, toFileStart(header), influx.startReading());
  const columns = findColumns(influx?.head ?? header, options, unprotectText);
  const table = { columns, format: 'csv', delimiter, numericCellValues: numericCells, read } as const;
  const file = await openTable(table, influx?.isOriginal === true ? { ...options, decimalPoint: true } : options);
  const start = header.lines > 1 ? [`the rows begin below line ${header.lines}`] : [];
  return { ...file, notes: [...start, ...file.notes, ...(influx?.describe() ?? [])] };
}

/** Collects the columns of all tables, if the file is an export of InfluxDB. A workbook has no `delimiter`. */
async function surveyInflux(
  source: CsvSource,
  header: Header,
  delimiter: string | undefined,
): Promise<InfluxTables | undefined> {
  const version = findInfluxVersion(header.titles);
  if (version === undefined) return undefined;
  const tables = new InfluxTables(version, delimiter === ',');
  for await (const errors of readRows(source, 'survey', toFileStart(header), tables.startSurvey())) {
    // The survey yields no rows, only the error that ends a file. The last pass reports it.
    if (errors.length > 0) break;
  }
  return tables.isRecognized ? tables : undefined;
}

/** InfluxDB writes annotations above each header, so its files are read from the first line. */
function toFileStart({ delimiter }: Header): RowStart {
  return { delimiter, length: 0, lines: 0, raw: false };
}

async function* decodeText(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string, undefined> {
  const decode = createTableDecoder();
  for await (const chunk of chunks) yield decode(chunk, false);
  yield decode(new Uint8Array(), true);
}

async function* readRows(
  source: CsvSource,
  pass: Pass,
  start: RowStart,
  toItem: (row: CsvRow, raw: string) => TableItem | undefined,
): AsyncGenerator<readonly TableItem[]> {
  const lengthMax = pass === 'last' ? Infinity : (source.surveyLength ?? Infinity);
  const rows: TableItem[] = [];
  let [line, length] = [start.lines + 1, 0];
  const onRecord = (parsed: unknown, { raw = '' }: InfoRecord): undefined => {
    // The option `raw` wraps the cells in an object, which the parser's types omit.
    const record = start.raw ? readField(parsed, 'record') : parsed;
    assert(Array.isArray(record), 'the parser yields the cells of a row');
    const item = toItem({ line, cells: record }, raw);
    if (item !== undefined) rows.push(item);
    line += 1 + countLineEnds(record.join(','));
  };
  const settings = { ...toSettings(start.delimiter), max_record_size: rowLengthMax, raw: start.raw };
  const parser = new Parser({ ...settings, on_record: onRecord });
  const parserFinished = new Promise<unknown>(
    (resolve) => void parser.on('error', resolve).on('end', resolve).resume(),
  );
  const write = (text: string): Promise<unknown> => new Promise((resolve) => void parser.write(text, resolve));
  for await (const text of decodeText(source.read(pass))) {
    await write(text.slice(Math.max(0, start.length - length)));
    length += text.length;
    if (!parser.writable) break;
    yield rows.splice(0);
    if (length > lengthMax) return;
  }
  parser.end();
  const isBroken = readField(await parserFinished, 'code') !== undefined;
  yield isBroken ? [...rows, { line, fault: 'a quote is not closed, so the rest of the file was not read' }] : rows;
}

/**
 * Trims a cell, unless it starts with an apostrophe, which makes it literal. Spreadsheets write `="007"` to keep
 * leading zeros, so that becomes literal too.
 */
function toCell(cell: string): string {
  return cell.startsWith("'") ? cell : cell.trim().replace(/^="(.*)"$/, "'$1");
}

/** Finds the cells that begin or end with whitespace inside their quotes. Whitespace without quotes is only layout. */
function findUntrimmed(cells: readonly string[], raw: string): ReadonlyMap<number, string> | undefined {
  if (!raw.includes('"')) return undefined;
  let untrimmed: Map<number, string> | undefined;
  for (const [at, cell] of cells.entries()) {
    if (cell !== cell.trim() && raw.includes(`"${cell.replaceAll('"', '""')}"`)) {
      (untrimmed ??= new Map<number, string>()).set(at, cell);
    }
  }
  return untrimmed;
}
