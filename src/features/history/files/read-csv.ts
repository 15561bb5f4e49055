import { Parser } from 'csv-parse';
import { parse } from 'csv-parse/sync';
import { checkCells, createTableDecoder } from '../../../config/table-text.js';
import { readField } from '../../../core/errors.js';
import { findWrittenTime } from '../query/time-text.js';
import { hasTimeColumn, invalid } from './file-columns.js';
import { type FileOptions, type FileRow, type ReadingsFile, RowReader } from './row-reader.js';

interface Header {
  /** The number of lines above it. */
  readonly index: number;
  readonly delimiter: string;
  readonly titles: readonly string[];
}

/** Lines that may stand above the header, such as a title. */
const titleLinesMax = 20;
const headLengthMax = 1_000_000;
/** A quote that is not closed must not pull the whole file into memory. */
const rowLengthMax = 4_000_000;
const lineEnd = /\r\n|\r|\n/g;
const usualDelimiters = [',', ';', '\t', '|'];

/** Reads a CSV file of any size in UTF-8, UTF-16 or Windows-1252. Throws `invalid-value` if it has no header. */
export async function readCsv(chunks: AsyncIterable<Uint8Array>, options: FileOptions): Promise<ReadingsFile> {
  const texts = decodeText(chunks);
  try {
    let head = '';
    while (head.length < headLengthMax && head.split(lineEnd, titleLinesMax + 2).length < titleLinesMax + 2) {
      const next = await texts.next();
      if (next.done === true) break;
      head += next.value;
    }
    const header = findHeader(head.split(lineEnd, titleLinesMax), options);
    checkCells(header.titles);
    const titles = hasTimeColumn(header.titles) ? header.titles : header.titles.with(0, 'time');
    const reader = new RowReader(titles, options, 'csv', header.delimiter);
    const end = [...head.matchAll(lineEnd)][header.index];
    const rest = end === undefined ? '' : head.slice(end.index + end[0].length);
    return {
      columns: reader.columns,
      rows: readRows(rest, texts, header, reader),
      findWarning: () => reader.findWarning(),
    };
  } catch (error) {
    await texts.return(undefined);
    throw error;
  }
}

async function* decodeText(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string, undefined> {
  const decode = createTableDecoder();
  for await (const chunk of chunks) yield decode(chunk, false);
  yield decode(new Uint8Array(), true);
}

/** The first line that names a column for the time. Its delimiter is the one that gives most columns. */
function findHeader(lines: readonly string[], { delimiter: given }: FileOptions): Header {
  const delimiters = given === undefined ? usualDelimiters : [given.replace(/^(?:\\t|tab)$/, '\t')];
  const split = (index: number, delimiter: string): readonly string[] => {
    const [cells = []] = parse(lines[index] ?? '', { ...toSettings(delimiter), skip_records_with_error: true });
    return cells.map((cell) => (cell.startsWith("'") ? cell : cell.trim()));
  };
  // pandas gives its index no title. Of two such lines, the second may be the units.
  const hasTimeIndex = ({ index, delimiter, titles }: Header): boolean =>
    lacksFirstTitle(titles) &&
    !lacksFirstTitle(split(index - 1, delimiter)) &&
    findWrittenTime(split(index + 1, delimiter)[0] ?? '') !== undefined;
  for (const isHeader of [({ titles }: Header) => hasTimeColumn(titles), hasTimeIndex]) {
    for (const [index, text] of lines.entries()) {
      const found = delimiters
        .map((delimiter) => ({ index, delimiter, titles: split(index, delimiter) }))
        .filter(isHeader);
      const [best] = found.toSorted((one, other) => other.titles.length - one.titles.length);
      if (best !== undefined && !text.startsWith('# ')) return best;
    }
  }
  throw invalid('no header with a column time was found; begin the file with a line such as device,time,temperature');
}

function lacksFirstTitle(titles: readonly string[]): boolean {
  return titles[0] === '' && titles.some((title) => title !== '');
}

function toSettings(delimiter: string) {
  const ends = ['\r\n', '\n', '\r'];
  return {
    delimiter,
    record_delimiter: ends,
    ltrim: delimiter.trim() !== '',
    relax_column_count: true,
    relax_quotes: true,
  };
}

async function* readRows(
  first: string,
  texts: AsyncGenerator<string, undefined>,
  { index, delimiter, titles }: Header,
  reader: RowReader,
): AsyncGenerator<readonly FileRow[]> {
  const records: { readonly line: number; readonly cells: readonly string[] }[] = [];
  let isFirst = true;
  const takeRows = (): FileRow[] => {
    // The reader learns which properties have numbers, so that it also finds a text above the first of them.
    if (isFirst) for (const record of records) reader.read(record.line, record.cells);
    isFirst &&= records.length === 0;
    return records.splice(0).map((record) => reader.read(record.line, record.cells));
  };
  let line = index + 2;
  const onRecord = (record: readonly string[]): undefined => {
    const cells = record.map(toCell);
    const isSkipped =
      cells.every((cell) => cell === '') ||
      cells[0]?.startsWith('# ') === true ||
      titles.every((title, at) => title === (cells[at] ?? ''));
    if (!isSkipped) records.push({ line, cells });
    line += 1 + (record.join(',').match(lineEnd)?.length ?? 0);
  };
  const parser = new Parser({ ...toSettings(delimiter), max_record_size: rowLengthMax, on_record: onRecord });
  const ending = new Promise<unknown>((resolve) => void parser.on('error', resolve).on('end', resolve).resume());
  const write = (text: string): Promise<unknown> => new Promise((resolve) => void parser.write(text, resolve));
  try {
    await write(first);
    for await (const text of texts) {
      if (!parser.writable) break;
      yield takeRows();
      await write(text);
    }
  } finally {
    await texts.return(undefined);
  }
  parser.end();
  const isBroken = readField(await ending, 'code') !== undefined;
  const rows = takeRows();
  yield isBroken ? [...rows, { line, fault: 'a quote is not closed, so the rest of the file was not read' }] : rows;
}

/** Behind an apostrophe every character counts. Spreadsheets write ="007" to keep the zeros. */
function toCell(cell: string): string {
  return cell.startsWith("'") ? cell : cell.trim().replace(/^="(.*)"$/, "'$1");
}
