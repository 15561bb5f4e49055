import type { Options } from 'csv-parse';
import { parse } from 'csv-parse/sync';
import { isDateCell } from '../../../config/table-dates.ts';
import type { FileOptions } from './file-options.ts';
import {
  findTimeOfDayInCell,
  isNumericTime,
  isTimeTitle,
  soundsLikeTime,
  type TableHead,
  toKey,
} from './time-columns.ts';

/** The header of a CSV file. */
export interface Header extends TableHead {
  readonly delimiter: string;
  /** Number of characters from the start of the file to the end of the header. `lines` is the same in lines. */
  readonly length: number;
  readonly lines: number;
}

type Rows = TableHead['sample'];

/** Number of lines that are searched for the header, and for sample rows below it. */
export const headLines = 100;
const defaultDelimiters = [',', ';', '\t', '|'];
/** Matches one line. A line break inside a short quoted cell does not end the line. */
const linePattern = /(?:(?<=^|[,;\t|\r\n])"(?:[^"]|""){0,200}"(?=[,;\t|\r\n])|[^\r\n"]+|")*(?:\r\n|\r|\n|$)/g;

/**
 * Finds the header row and the delimiter in the beginning of a CSV file for `scalebus readings import`. Exports often
 * have metadata lines above the header, so it is recognized by its time column: by the title that the user has given,
 * by a known title, or by the dates or timestamps below it. Among equally early candidates, the delimiter that yields
 * the most columns wins.
 */
export function findHeader(
  head: string,
  { delimiter: configuredDelimiter, timeColumn = [] }: FileOptions,
): Header | undefined {
  const lines = (head.match(linePattern) ?? []).slice(0, headLines);
  const delimiters =
    configuredDelimiter === undefined ? defaultDelimiters : [configuredDelimiter.replace(/^(?:\\t|tab)$/, '\t')];
  const tables = delimiters.map((delimiter) => ({
    delimiter,
    rows: withIndexTitle(lines.map((line) => split(line, delimiter))),
  }));
  const isNamed = (title: string): boolean => timeColumn.some((name) => toKey(name) === toKey(title));
  // Each strategy returns the index of the header row, or -1 if it finds none.
  for (const find of [byTitle(isNamed), byTitle(isTimeTitle), findAboveDates, findAboveTimestamps]) {
    const [best] = tables
      .map(({ delimiter, rows }) => ({ delimiter, rows, index: find(rows) }))
      .filter(({ index }) => index >= 0)
      .toSorted(
        (one, other) =>
          one.index - other.index || countFilled(other.rows[other.index]) - countFilled(one.rows[one.index]),
      );
    if (best === undefined) continue;
    const { delimiter, rows, index } = best;
    const above = lines.slice(0, index + 1).join('');
    const titles = (rows[index] ?? []).map((title) => title.replaceAll(/ ?[\r\n]+ ?/g, ' '));
    return { delimiter, titles, sample: rows.slice(index + 1), length: above.length, lines: countLineEnds(above) };
  }
  return undefined;
}

/** Returns the CSV parser options for a delimiter. */
export function toSettings(delimiter: string): Options {
  return {
    delimiter,
    record_delimiter: ['\r\n', '\n', '\r'],
    ltrim: delimiter.trim() !== '',
    relax_column_count: true,
    relax_quotes: true,
  };
}

/** Counts line breaks: CRLF, CR and LF. */
export function countLineEnds(text: string): number {
  return text.match(/\r\n|\r|\n/g)?.length ?? 0;
}

function split(line: string, delimiter: string): readonly string[] {
  if (line.startsWith('# ') || !line.includes(delimiter)) return [];
  const [cells = []] = parse(line, { ...toSettings(delimiter), skip_records_with_error: true });
  return cells.map((cell) => (cell.startsWith("'") ? cell : cell.trim()));
}

/**
 * Adds an empty title for R's row numbers. R writes no header cell for them, which shifts every title one column to the
 * left.
 */
function withIndexTitle(rows: Rows): Rows {
  const [titles = [], [index = '', ...cells] = []] = rows;
  const hasTime = titles.some((title, at) => soundsLikeTime(title) && isDateCell(cells[at] ?? ''));
  return hasTime && cells.length === titles.length && /^\d{1,8}$/.test(index) ? rows.with(0, ['', ...titles]) : rows;
}

function byTitle(isTime: (title: string) => boolean): (rows: Rows) => number {
  return (rows) => rows.findIndex((cells) => cells.some(isTime) && canBeHeader(cells));
}

/** A line with a date or a time, such as `Time,12:00`, is not a header but metadata of the export. */
function canBeHeader(cells: readonly string[]): boolean {
  return cells.length > 1 && !cells.some((cell) => isDateCell(cell) || findTimeOfDayInCell(cell) !== undefined);
}

/**
 * Finds the header above the first data row. Metadata lines can have dates too, so the data begins with the first row
 * that looks like most rows with a date.
 */
function findAboveDates(rows: Rows): number {
  const dateIndexes = rows.map((cells) => cells.findIndex(isDateCell));
  const dated = rows.filter((_, index) => dateIndexes[index] !== -1);
  const typicalRow = dated[Math.floor(dated.length / 2)] ?? [];
  const dateIndex = typicalRow.findIndex(isDateCell);
  // The header must have at least as many titles as the sparsest data row in the second half of the sample has cells.
  const width = Math.min(
    ...dated
      .slice(Math.floor(dated.length / 2))
      .filter((cells) => isDateCell(cells[dateIndex] ?? ''))
      .map(countFilled),
  );
  let candidateLines: number[] = [];
  for (const [index, cells] of rows.entries()) {
    if (dateIndex >= 0 && dateIndexes[index] === dateIndex && candidateLines.length > 0) {
      return chooseHeader(rows, candidateLines, dateIndex);
    }
    // pandas leaves the title of its index column empty.
    const titleCount = countFilled(cells) + Number(cells[0] === '');
    const hasValues = cells.some((cell) => /^-?[\d.,]+$/.test(cell)) && !soundsLikeTime(cells[dateIndex] ?? '');
    if (!canBeHeader(cells) || hasValues || titleCount < Math.max(2, width)) continue;
    candidateLines = candidateLines.at(-1) === index - 1 ? [...candidateLines, index] : [index];
  }
  return -1;
}

/** Chooses the header among adjacent candidate lines. Group names may be above the titles, and units below them. */
function chooseHeader(rows: Rows, candidateLines: readonly number[], dateIndex: number): number {
  const lineWithTimeTitle = candidateLines.find((index) => soundsLikeTime(rows[index]?.[dateIndex] ?? ''));
  const filledMax = Math.max(...candidateLines.map((index) => countFilled(rows[index])));
  const [fullest = -1, other] = candidateLines.filter((index) => countFilled(rows[index]) === filledMax);
  // Without a time title, the line with the most titles wins. A tie gives -1, which means that no header was found.
  return lineWithTimeTitle ?? (other === undefined ? fullest : -1);
}

/**
 * Finds the header above a column of numeric timestamps. Those look like meter readings, so the title must indicate a
 * time.
 */
function findAboveTimestamps(rows: Rows): number {
  return rows.findIndex(
    (cells, index) =>
      canBeHeader(cells) &&
      cells.some((title, at) => soundsLikeTime(title) && isNumericTime(rows[index + 1]?.[at] ?? '')),
  );
}

function countFilled(cells: readonly string[] = []): number {
  return cells.filter((cell) => cell !== '').length;
}
