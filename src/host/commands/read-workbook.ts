/**
 * Reads `.xlsx` workbooks for imports. Parsing is left to `read-excel-file` ("the library" below), but the XML is
 * patched first, to work around cases that the library gets wrong.
 */
import type { Sheet } from 'read-excel-file/universal';
import { badCellMark } from '../../config/table-text.ts';
import { isDate } from '../../base/data.ts';
import { timeToText } from '../../base/date-text.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';

export interface WorkbookOptions {
  /** The name of the sheet. May be omitted if only one sheet contains a table. */
  readonly sheet?: string | undefined;
}

/**
 * The text of a cell. An integer whose format pads it with zeros has two forms, such as the `digits` `42`, which are
 * `shown` as `00042`.
 */
type SheetCell = string | { readonly digits: string; readonly shown: string };

/** The cells of a sheet. Dates have no time zone. */
export type SheetRows = readonly (readonly SheetCell[])[];

/** The sheet that an import reads. */
export interface ChosenSheet {
  readonly rows: SheetRows;
  /**
   * The strings, such as `1.5`, that were produced from numeric cells and contain a decimal point. An import guesses
   * from the data whether a file writes decimals with a point or a comma. It must ignore these strings for that,
   * because they have a point in every locale.
   */
  readonly exact: ReadonlySet<string>;
  /** A note for the user that names the sheet, if it was chosen among several. */
  readonly notes: readonly string[];
}

/** A spreadsheet stores 15 significant digits, so larger integers are not exact. */
const exactIntegerMax = 1e15;
/** Matches the cell type `d`, in which Strict Open XML stores dates as ISO 8601 strings. */
const dateType = /\st=["']d["']/;
/** Matches a cell with content, and captures its tag name, attributes and content. */
const filledCell = /<((?:\w+:)?c)(\s[^>]*)(?<!\/)>(.*?)<\/\1>/gs;
/**
 * Matches an empty row. LibreOffice can write thousands of them at the end of a sheet. The library then copies a
 * million rows repeatedly, until its stack overflows.
 */
const emptyRow = /<((?:\w+:)?row)\b[^>]*(?:\/>|(?<!\/)>(?:\s*<(?:\w+:)?c\b[^>]*\/>)*\s*<\/\1>)/g;
/** Prefix and separator of the string that carries a padded number and its displayed form through the library. */
const paddedMark = '\x16';
/** Matches one token of a number format such as `00000` or `"SN"000-000`: a digit placeholder or a literal. */
const formatToken = /"[^"]*"|\\.|[0# ()-]/g;
/** Matches an ISO 8601 time without a zone as the content of an element. */
const localTime = /(>\d{4}-\d\d-\d\dT[\d:.]+)</;

/** Says whether a file begins like `.xlsx`, which is a ZIP archive. */
export function isWorkbook(start: Uint8Array): boolean {
  return start[0] === 0x50 && start[1] === 0x4b && start[2] === 3;
}

/** Reads the named sheet, or the only one that has a table. Rejects with `invalid-value`. */
export async function readSheet(
  bytes: Uint8Array,
  { sheet }: WorkbookOptions,
  hasTable: (rows: SheetRows) => boolean,
): Promise<ChosenSheet> {
  const sheets = await readSheets(bytes).catch((error: unknown) => {
    throw invalid(`this archive is not a workbook of the type .xlsx, or is corrupt: ${errorText(error)}`);
  });
  const nonEmpty = sheets.filter(({ data }) => data.length > 0);
  const candidates = nonEmpty.filter((one) => one.sheet === (sheet ?? one.sheet));
  const [chosen, secondMatch] = candidates.length > 1 ? candidates.filter((one) => hasTable(toRows(one))) : candidates;
  if (chosen === undefined || secondMatch !== undefined) {
    const names = nonEmpty.map((one) => one.sheet).join(', ');
    throw invalid(names === '' ? 'this workbook is empty' : `give --sheet with one of these sheets: ${names}`);
  }
  const numericCellTexts = new Set<string>();
  for (const row of chosen.data) {
    for (const cell of row) {
      if (typeof cell === 'number' && cellToText(cell).includes('.')) numericCellTexts.add(cellToText(cell));
    }
  }
  const others = candidates.filter((one) => one !== chosen).map((one) => one.sheet);
  const notes = others.length === 0 ? [] : [`sheet: ${chosen.sheet}; no table was found in ${others.join(', ')}`];
  return { rows: toRows(chosen), exact: numericCellTexts, notes };
}

function toRows({ data }: Sheet): SheetRows {
  return data.map((row) => row.map(toCell));
}

function toCell(cell: unknown): SheetCell {
  if (typeof cell !== 'string' || !cell.startsWith(paddedMark)) return cellToText(cell);
  const [, digits = '', shown = ''] = cell.split(paddedMark);
  return { digits, shown };
}

/**
 * Converts a sheet to comma-separated CSV, so that an import treats both formats alike. `isValueColumn` marks the
 * columns that hold measured values. In the other columns, such as ids, a number keeps its zero padding.
 */
export function sheetToCsv(rows: SheetRows, isValueColumn: readonly boolean[] = []): Uint8Array {
  const quote = (cell: SheetCell, column: number): string => {
    const text = typeof cell === 'string' ? cell : cell[isValueColumn[column] === true ? 'digits' : 'shown'];
    // `badCellMark` begins the description of an error cell. The error `#N/A` marks a missing reading, as in a CSV
    // file.
    if (isValueColumn[column] === true && text.startsWith(badCellMark) && text.includes('the error #N/A')) return '""';
    return `"${text.replaceAll('"', '""')}"`;
  };
  return textToBytes(rows.map((row) => `${row.map(quote).join()}\n`).join(''));
}

async function readSheets(bytes: Uint8Array): Promise<readonly Sheet[]> {
  const { unzipSync, zipSync } = await import('fflate');
  const { default: read } = await import('read-excel-file/universal');
  const archiveFiles = Object.entries(unzipSync(bytes, { filter: ({ name }) => /\.(?:xml|rels)$/.test(name) }));
  const formats = readPaddingFormats(archiveFiles.find(([name]) => name.endsWith('/styles.xml'))?.[1]);
  const fixed = archiveFiles.map(
    ([name, xml]) => [name, name.endsWith('workbook.xml') ? fixDateSystem(xml) : fixCells(xml, formats)] as const,
  );
  return read(zipSync(Object.fromEntries(fixed), { level: 0 }).buffer, { trim: false });
}

/** Returns, for each cell style, the tokens of its number format if that format pads integers with zeros. */
function readPaddingFormats(styles: Uint8Array = new Uint8Array()): readonly (readonly string[] | undefined)[] {
  const xml = bytesToText(styles);
  const listTags = (list: string, name: string): readonly string[] =>
    findElement(xml, list)?.match(new RegExp(`<(?:\\w+:)?${name}\\b[^>]*>`, 'g')) ?? [];
  const codes = new Map(
    listTags('numFmts', 'numFmt').map((tag) => [findAttribute(tag, 'numFmtId'), findAttribute(tag, 'formatCode')]),
  );
  return listTags('cellXfs', 'xf').map((tag) => {
    const code = codes.get(findAttribute(tag, 'numFmtId')) ?? '';
    // A format has sections separated by `;`. Only the first is needed, because the others apply to negative numbers,
    // zero and text. The lookbehind skips a `;` that ends an XML entity.
    const firstSection = code.replaceAll(/&(?:quot|#34);/g, '"').replace(/(?<!&#?\w+);.*/s, '');
    const tokens: readonly string[] = firstSection.match(formatToken) ?? [];
    // The format pads with zeros if it consists only of known tokens, and has at least two `0` placeholders.
    return tokens.join('') === firstSection && tokens.filter((part) => part === '0').length > 1 ? tokens : undefined;
  });
}

/**
 * The library returns error cells and formulas without a result as empty, and ignores zero padding. This rewrites such
 * cells as strings that begin with `badCellMark` or `paddedMark`. In the XML of a cell, `t` is its type, `s` its style,
 * `r` its address, `v` its value and `f` its formula.
 */
function fixCells(xml: Uint8Array, formats: readonly (readonly string[] | undefined)[]): Uint8Array {
  const fix = (cell: string, tag: string, attributes: string, content: string): string => {
    const type = findAttribute(attributes, 't') ?? 'n';
    const value = findElement(content, 'v');
    const toText = (text: string): string => {
      // Both marks are control characters, which XML does not allow, so they are written in the escape syntax of
      // workbooks.
      const escaped = text.replaceAll(badCellMark, '_x0015_').replaceAll(paddedMark, '_x0016_');
      return `<${tag} r="${findAttribute(attributes, 'r')}" t="str"><v>${escaped}</v></${tag}>`;
    };
    const cellError = findCellError(type, value, content);
    if (cellError !== undefined) return toText(`${badCellMark}cell ${findAttribute(attributes, 'r')} has ${cellError}`);
    if (type === 'd') return fixZone(cell);
    const format = type === 'n' ? formats[Number(findAttribute(attributes, 's') ?? 0)] : undefined;
    const digits = format && /^(\d{1,15})(?:\.0*)?$/.exec(value ?? '')?.[1];
    if (format === undefined || digits === undefined) return cell;
    return toText(paddedMark + digits + paddedMark + formatDigits(digits, format));
  };
  const text = bytesToText(xml);
  return text.includes('sheetData')
    ? textToBytes(addAddresses(text).replaceAll(emptyRow, '').replaceAll(filledCell, fix))
    : xml;
}

/** Normalizes `date1904="true"`, because the library recognizes only `1`. */
function fixDateSystem(xml: Uint8Array): Uint8Array {
  return textToBytes(bytesToText(xml).replace(/\bdate1904\s*=\s*(["'])\s*true\s*\1/, 'date1904="1"'));
}

/** Adds missing cell addresses, which the library needs. A row or cell without an address follows the previous one. */
function addAddresses(xml: string): string {
  let [row, column] = [0, ''];
  return xml.replaceAll(
    /(<(?:\w+:)?(row|c))(?=[\s/>])([^>]*)/g,
    (tag, start: string, name: string, attributes: string) => {
      const [address, letters, digits] = /\sr\s*=\s*["']([A-Z]*)(\d+)/.exec(attributes) ?? [];
      // Without an address, a `row` element starts the next row, and a cell stays in the current row.
      row = Number(digits ?? row + Number(name === 'row'));
      column = name === 'row' ? '' : (letters ?? toNextColumn(column));
      return address === undefined && name === 'c' ? `${start} r="${column}${row}"${attributes}` : tag;
    },
  );
}

function toNextColumn(letters: string): string {
  if (letters === '') return 'A';
  const head = letters.slice(0, -1);
  return letters.endsWith('Z')
    ? `${toNextColumn(head)}A`
    : head + String.fromCharCode(letters.charCodeAt(head.length) + 1);
}

function findCellError(type: string, value: string | undefined, content: string): string | undefined {
  if (type === 'e') return `the error ${value ?? ''}: correct it, or empty it`;
  // Only a string result can be empty.
  const hasResult = type === 'inlineStr' || (value !== undefined && (value !== '' || type === 'str'));
  if (hasResult || findElement(content, 'f') === undefined) return undefined;
  return 'a formula without a result: open the file in a spreadsheet, and save it';
}

/**
 * Rewrites an ISO 8601 date cell, which the library gets wrong in two ways. It would read a time without a zone in this
 * machine's zone, but returns all other dates as UTC, so `Z` is appended. It would drop an explicit zone, so any other
 * date cell becomes a string cell.
 */
function fixZone(cell: string): string {
  return localTime.test(cell) ? cell.replace(localTime, '$1Z<') : cell.replace(dateType, ' t="str"');
}

/** Applies a number format. Placeholders are filled from the right, and the first one takes all remaining digits. */
function formatDigits(digits: string, format: readonly string[]): string {
  const remainingDigits = digits.split('');
  const first = format.findIndex((part) => part === '0' || part === '#');
  return format.reduceRight((formatted, part, at) => {
    if (part !== '0' && part !== '#') return part.replace(/^\\|^"(.*)"$/s, '$1') + formatted;
    return (remainingDigits.splice(at === first ? 0 : -1).join('') || part.replace('#', '')) + formatted;
  }, '');
}

function findAttribute(tag: string, name: string): string | undefined {
  return new RegExp(`\\s${name}=(["'])(.*?)\\1`, 's').exec(tag)?.[2];
}

/** The content of the first element of this name. */
function findElement(xml: string, name: string): string | undefined {
  const found = new RegExp(`<((?:\\w+:)?${name})(?:\\s[^>]*?)?(?:/>|>(.*?)</\\1>)`, 's').exec(xml);
  return found === null ? undefined : (found[2] ?? '');
}

function cellToText(cell: unknown): string {
  if (typeof cell === 'object' && cell !== null && isDate(cell)) {
    // A date is stored as a fraction of days, which the library rounds down, so 12:00:00 can become 11:59:59.999. Add
    // that millisecond back. `slice` removes the trailing `Z`, because the dates of a sheet have no time zone.
    return timeToText(cell.valueOf() + Number((cell.valueOf() + 1) % 1000 === 0)).slice(0, -1);
  }
  if (typeof cell === 'string' || typeof cell === 'boolean') return String(cell);
  if (typeof cell !== 'number') return '';
  // The exponent form lets an import detect that an id has lost digits.
  return Math.abs(cell) < exactIntegerMax ? String(cell) : cell.toExponential().toUpperCase();
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}
