import { ClusterError } from '../base/errors.js';
import { findEncoding } from './text-file.js';

type Decoder = InstanceType<typeof TextDecoder>;

/** Begins a cell that has no value in its workbook; the reason follows. No export begins a cell with a control character. */
export const badCellMark = '\x15';

const characterBytesMax = 4;
/** What another script or a part in UTF-8 looks like in Windows-1252. Western words have at most two such letters in a row. */
const foreign = /[^\0-\x7f]{3}|[ÂÃ][^\0-\x7f]/;

/** Throws `invalid-value` for the first cell of a row that has `badCellMark`. */
export function checkCells(cells: readonly string[]): void {
  const bad = cells.find((cell) => cell.startsWith(badCellMark));
  if (bad !== undefined) throw invalid(bad.slice(badCellMark.length));
}

/**
 * Decodes the pieces of one CSV file. It is in Windows-1252, as Excel's plain CSV, if its first character beyond ASCII is not UTF-8.
 * The function throws `invalid-value`.
 */
export function createTableDecoder(): (chunk: Uint8Array, isLast: boolean) => string {
  let decoder: Decoder | undefined;
  let [lines, isFirst, tail] = [1, true, ''];
  /** The first bytes beyond ASCII wait until they can be a whole character. */
  let held: Uint8Array = new Uint8Array();
  const refuse = (before: string): never => {
    const line = lines + before.split('\n').length - 1;
    throw invalid(`line ${line} is not UTF-8: save the file in that encoding (in Excel: "CSV UTF-8")`);
  };
  const toText = (bytes: Uint8Array, isLast: boolean): string => {
    decoder ??= findDecoder(bytes);
    let text: string;
    try {
      const used = decoder ?? new TextDecoder();
      // Without `stream`, some versions of Node.js take Windows-1252 for Latin-1.
      text = used.decode(bytes, { stream: true }) + (isLast ? used.decode() : '');
    } catch {
      // The error of the decoder does not say where it is. A piece may begin within a character.
      return refuse(
        new TextDecoder()
          .decode(bytes)
          .replace(/^\uFFFD{1,3}/, '')
          .split('\uFFFD')[0] ?? '',
      );
    }
    const at = decoder?.encoding === 'windows-1252' ? (tail + text).search(foreign) : -1;
    if (at >= 0) refuse((tail + text).slice(tail.length, at));
    tail = (tail + text).slice(-2);
    lines += text.split('\n').length - 1;
    return text;
  };
  return (chunk, isLast) => {
    if (isFirst) decoder = readStart(chunk);
    isFirst = false;
    const bytes = held.length === 0 ? chunk : Uint8Array.from([...held, ...chunk]);
    const at = decoder === undefined ? bytes.findIndex((byte) => byte > 0x7f) : -1;
    const end = !isLast && at >= 0 && at + characterBytesMax > bytes.length ? at : bytes.length;
    held = bytes.subarray(end);
    return toText(bytes.subarray(0, end), isLast);
  };
}

/** `undefined` unless the first bytes show the encoding. */
function readStart(start: Uint8Array): Decoder | undefined {
  if (start[0] === 0xd0 && start[1] === 0xcf) throw invalid('this is an old workbook: save it as .xlsx or as CSV');
  const encoding = findEncoding(start);
  if (encoding === 'utf-32') throw invalid('this file is in UTF-32: save it as UTF-8');
  return encoding === 'utf-8' && start[0] !== 0xef ? undefined : new TextDecoder(encoding, { fatal: true });
}

/** `undefined` for ASCII. */
function findDecoder(bytes: Uint8Array): Decoder | undefined {
  const at = bytes.findIndex((byte) => byte > 0x7f);
  if (at < 0) return undefined;
  const first = new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes.subarray(at, at + characterBytesMax));
  const isUtf8 = !first.startsWith('\uFFFD') || (bytes[at] === 0xef && bytes[at + 1] === 0xbf);
  return new TextDecoder(isUtf8 ? 'utf-8' : 'windows-1252', { fatal: true, ignoreBOM: true });
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}

/** Says whether a row is empty, a comment, a code fence of Markdown, or the header again. */
export function isFillerRow(cells: readonly string[], titles: readonly string[]): boolean {
  return (
    cells.every((cell, at) => cell === '' || (at === 0 && cell === '```')) ||
    cells[0]?.startsWith('# ') === true ||
    titles.every((title, at) => title === (cells[at] ?? ''))
  );
}

/** Says whether a cell is the caption of a row of totals, such as `Total` or `Sum: 3 devices`. */
export function isTotalCaption(cell: string): boolean {
  return /^(?:(?:grand |sub-?)?totals?|sum|summe|gesamt(?:summe|ergebnis)?|totaal|totale|合计|总计)(?: ?:|: .*| \(.*\))?$/i.test(
    cell,
  );
}
