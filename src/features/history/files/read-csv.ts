import { Parser } from 'csv-parse';
import { parse } from 'csv-parse/sync';
import { findEncoding } from '../../../config/text-file.js';
import { readField } from '../../../core/errors.js';
import { hasTimeColumn, invalid } from './file-columns.js';
import { type FileOptions, type FileRow, type ReadingsFile, RowReader } from './row-reader.js';
import { unprotectText } from './spreadsheet-text.js';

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

/** Reads a CSV file of any size in UTF-8 or UTF-16. Throws `invalid-value` if it has no header. */
export async function readCsv(chunks: AsyncIterable<Uint8Array>, options: FileOptions): Promise<ReadingsFile> {
  const texts = decode(chunks);
  try {
    let head = '';
    while (head.length < headLengthMax && head.split(lineEnd, titleLinesMax + 2).length < titleLinesMax + 2) {
      const next = await texts.next();
      if (next.done === true) break;
      head += next.value;
    }
    const header = findHeader(head.split(lineEnd, titleLinesMax), options);
    const reader = new RowReader(header.titles.map(unprotectText), options, 'csv');
    const end = [...head.matchAll(lineEnd)][header.index];
    const rest = end === undefined ? '' : head.slice(end.index + end[0].length);
    return { columns: reader.columns, rows: readRows(rest, texts, header, reader) };
  } catch (error) {
    await texts.return(undefined);
    throw error;
  }
}

async function* decode(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string, undefined> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let lines = 1;
  const toText = (chunk: Uint8Array | undefined): string => {
    try {
      return decoder?.decode(chunk, { stream: chunk !== undefined }) ?? '';
    } catch {
      // The error of the decoder does not say where it is.
      const [before = ''] = new TextDecoder().decode(chunk).slice(3).split('\uFFFD');
      throw invalid(
        `line ${lines + before.split('\n').length - 1} is not UTF-8: save the file in that encoding (in Excel: "CSV UTF-8")`,
      );
    }
  };
  for await (const chunk of chunks) {
    decoder ??= openDecoder(chunk);
    const text = toText(chunk);
    lines += text.split('\n').length - 1;
    yield text;
  }
  yield toText(undefined);
}

function openDecoder(start: Uint8Array): InstanceType<typeof TextDecoder> {
  if (start[0] === 0x50 && start[1] === 0x4b && start[2] === 3) {
    throw invalid('this is a workbook or an archive: save it as CSV');
  }
  if (start[0] === 0x1f && start[1] === 0x8b) throw invalid('this file is compressed: unpack it first');
  const encoding = findEncoding(start);
  if (encoding === 'utf-32') throw invalid('this file is in UTF-32: save it as UTF-8');
  return new TextDecoder(encoding, { fatal: true });
}

/** The first line that names a column for the time. Its delimiter is the one that gives most columns. */
function findHeader(lines: readonly string[], { delimiter: given }: FileOptions): Header {
  const delimiters = given === undefined ? usualDelimiters : [given.replace(/^(?:\\t|tab)$/, '\t')];
  for (const [index, text] of lines.entries()) {
    const headers = delimiters.map((delimiter) => {
      const [titles = []] = parse(text, { ...toSettings(delimiter), skip_records_with_error: true });
      return { index, delimiter, titles: titles.map((title) => title.trim()) };
    });
    const found = headers.filter(({ titles }) => hasTimeColumn(titles));
    const [best] = found.toSorted((one, other) => other.titles.length - one.titles.length);
    if (best !== undefined && !text.startsWith('# ')) return best;
  }
  throw invalid('no header with a column time was found; begin the file with a line such as device,time,temperature');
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
