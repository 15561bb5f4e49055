import { Parser } from 'csv-parse';
import { checkCells, createTableDecoder, isFillerRow } from '../../../config/table-text.js';
import { readField } from '../../../base/errors.js';
import { findColumns, invalid, isInfluxHeader } from './file-columns.js';
import { countLineEnds, findHeader, type Header, headLines, toSettings } from './find-header.js';
import { openTable, type Pass, type TableItem } from './open-table.js';
import type { FileOptions } from './file-options.js';
import type { ReadingsFile } from './row-reader.js';
import { unprotectText } from './spreadsheet-text.js';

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

interface CsvRow {
  readonly line: number;
  readonly cells: readonly string[];
}

const headLengthMax = 1_000_000;
/** Maximum length of a row, so that an unclosed quote does not pull the whole file into memory. */
const rowLengthMax = 4_000_000;

/**
 * Reads a CSV file of any size in UTF-8, UTF-16 or Windows-1252. Rejects with `invalid-value` if the file as a whole is
 * unreadable.
 */
export async function readCsv(source: CsvSource, options: FileOptions): Promise<ReadingsFile> {
  const { numericCells, surveyLength = Infinity } = source;
  let [head, lines] = ['', 0];
  for await (const text of decodeText(source.read('survey'))) {
    [head, lines] = [head + text, lines + countLineEnds(text)];
    if (head.length >= headLengthMax || lines > 2 * headLines) break;
  }
  const header = findHeader(head, options);
  if (header === undefined) {
    throw invalid(
      'no header above a column of times was found: give its title with --time-column, or begin the file with a line such as device,time,temperature',
    );
  }
  checkCells(header.titles);
  const columns = findColumns(header, options, unprotectText);
  const read = (pass: Pass): AsyncIterable<readonly TableItem[]> =>
    readRows(decodeText(source.read(pass)), header, pass === 'last' ? Infinity : surveyLength);
  const delimiter = numericCells === undefined ? header.delimiter : undefined;
  const file = await openTable({ columns, format: 'csv', delimiter, numericCellValues: numericCells, read }, options);
  return header.lines > 1 ? { ...file, notes: [`the rows begin below line ${header.lines}`, ...file.notes] } : file;
}

async function* decodeText(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string, undefined> {
  const decode = createTableDecoder();
  for await (const chunk of chunks) yield decode(chunk, false);
  yield decode(new Uint8Array(), true);
}

async function* readRows(
  chunks: AsyncIterable<string>,
  header: Header,
  lengthMax: number,
): AsyncGenerator<readonly TableItem[]> {
  const { delimiter, titles } = header;
  const rows: TableItem[] = [];
  let [line, length] = [header.lines + 1, 0];
  const toItem = isInfluxHeader(titles)
    ? createInfluxFilter(titles)
    : (row: CsvRow) => (isFillerRow(row.cells, titles) ? undefined : row);
  const onRecord = (record: readonly string[]): undefined => {
    const item = toItem({ line, cells: record.map(toCell) });
    if (item !== undefined) rows.push(item);
    line += 1 + countLineEnds(record.join(','));
  };
  const parser = new Parser({ ...toSettings(delimiter), max_record_size: rowLengthMax, on_record: onRecord });
  const parserFinished = new Promise<unknown>(
    (resolve) => void parser.on('error', resolve).on('end', resolve).resume(),
  );
  const write = (text: string): Promise<unknown> => new Promise((resolve) => void parser.write(text, resolve));
  for await (const text of chunks) {
    // Skip everything up to the end of the header.
    await write(text.slice(Math.max(0, header.length - length)));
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
 * Creates a filter for the annotations and headers that InfluxDB repeats wherever the value type or the set of tags
 * changes. Rows under a different header become errors.
 */
function createInfluxFilter(titles: readonly string[]): (row: CsvRow) => TableItem | undefined {
  let matchesFirstHeader = true;
  return (row) => {
    const { line, cells } = row;
    if (isInfluxHeader(cells)) {
      matchesFirstHeader = cells.join() === titles.join();
      return undefined;
    }
    if (isFillerRow(cells, titles) || /^#(?:group|datatype|default)$/.test(cells[0] ?? '')) return undefined;
    return matchesFirstHeader
      ? row
      : { line, fault: 'this table has other columns than the first one: put it in its own file' };
  };
}

/**
 * Trims a cell, unless it starts with an apostrophe, which makes it literal. Spreadsheets write `="007"` to keep
 * leading zeros, so that becomes literal too.
 */
function toCell(cell: string): string {
  return cell.startsWith("'") ? cell : cell.trim().replace(/^="(.*)"$/, "'$1");
}
