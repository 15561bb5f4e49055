/**
 * Helpers for importing devices or readings from tables that spreadsheets have exported. They detect the encoding of a
 * CSV file, and recognize cells and rows that hold no data.
 */
import { ClusterError } from '../base/errors.ts';
import { findEncoding } from './text-file.ts';

type Decoder = InstanceType<typeof TextDecoder>;

/**
 * Prefix of a workbook cell that has no usable value. The reason follows it. No exported file begins a cell with a
 * control character.
 */
export const badCellMark = '\x15';

const characterBytesMax = 4;
/**
 * Matches the result of decoding another script, or UTF-8, as Windows-1252. Western words have at most two non-ASCII
 * letters in a row.
 */
const mojibake = /[^\0-\x7f]{3}|[ÂÃ][^\0-\x7f]/;

/** Throws `invalid-value` for the first cell of a row that has `badCellMark`. */
export function checkCells(cells: readonly string[]): void {
  const bad = cells.find((cell) => cell.startsWith(badCellMark));
  if (bad !== undefined) throw invalid(bad.slice(badCellMark.length));
}

/**
 * Creates a streaming decoder for one CSV file. If the first non-ASCII character is not valid UTF-8, the file is read
 * as Windows-1252, like Excel's plain CSV. The returned function throws `invalid-value`.
 */
export function createTableDecoder(): (chunk: Uint8Array, isLast: boolean) => string {
  let decoder: Decoder | undefined;
  // The end of the previous chunk is remembered, to find wrongly decoded characters that span two chunks.
  let [lineNumber, isFirst, lastTwoCharacters] = [1, true, ''];
  /** Buffers the first non-ASCII bytes until there are enough for a whole character. */
  let pendingBytes: Uint8Array = new Uint8Array();
  const refuse = (textBeforeError: string): never => {
    const line = lineNumber + textBeforeError.split('\n').length - 1;
    throw invalid(`line ${line} is not UTF-8: save the file in that encoding (in Excel: "CSV UTF-8")`);
  };
  const toText = (bytes: Uint8Array, isLast: boolean): string => {
    decoder ??= findDecoder(bytes);
    let text: string;
    try {
      text = (decoder ?? new TextDecoder()).decode(bytes, { stream: !isLast });
    } catch {
      // The decoder's error has no position, so decode again leniently, and take the text before the first replacement
      // character. Skip leading ones, because a chunk may begin inside a character.
      return refuse(
        new TextDecoder()
          .decode(bytes)
          .replace(/^\uFFFD{1,3}/, '')
          .split('\uFFFD')[0] ?? '',
      );
    }
    const at = decoder?.encoding === 'windows-1252' ? (lastTwoCharacters + text).search(mojibake) : -1;
    if (at >= 0) refuse((lastTwoCharacters + text).slice(lastTwoCharacters.length, at));
    lastTwoCharacters = (lastTwoCharacters + text).slice(-2);
    lineNumber += text.split('\n').length - 1;
    return text;
  };
  return (chunk, isLast) => {
    if (isFirst) decoder = findDecoderFromStart(chunk);
    isFirst = false;
    const bytes = pendingBytes.length === 0 ? chunk : Uint8Array.from([...pendingBytes, ...chunk]);
    const at = decoder === undefined ? bytes.findIndex((byte) => byte > 0x7f) : -1;
    const end = !isLast && at >= 0 && at + characterBytesMax > bytes.length ? at : bytes.length;
    pendingBytes = bytes.subarray(end);
    return toText(bytes.subarray(0, end), isLast);
  };
}

/** Returns a decoder if the first bytes of the file identify the encoding. Throws for unsupported formats. */
function findDecoderFromStart(start: Uint8Array): Decoder | undefined {
  // D0 CF begins the binary container of `.xls` files.
  if (start[0] === 0xd0 && start[1] === 0xcf) throw invalid('this is an old workbook: save it as .xlsx or as CSV');
  const encoding = findEncoding(start);
  if (encoding === 'utf-32') throw invalid('this file is in UTF-32: save it as UTF-8');
  // UTF-8 is certain only with a byte order mark, which begins with EF.
  return encoding === 'utf-8' && start[0] !== 0xef ? undefined : new TextDecoder(encoding, { fatal: true });
}

/** Chooses UTF-8 or Windows-1252 by the first non-ASCII character. Returns `undefined` if all bytes are ASCII. */
function findDecoder(bytes: Uint8Array): Decoder | undefined {
  const at = bytes.findIndex((byte) => byte > 0x7f);
  if (at < 0) return undefined;
  const first = new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes.subarray(at, at + characterBytesMax));
  // EF BF begins a replacement character that is really in the file, and is valid UTF-8.
  const isUtf8 = !first.startsWith('\uFFFD') || (bytes[at] === 0xef && bytes[at + 1] === 0xbf);
  return new TextDecoder(isUtf8 ? 'utf-8' : 'windows-1252', { fatal: true, ignoreBOM: true });
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}

/** Whether a row is empty, a comment, a Markdown code fence, or a repeat of the header. */
export function isFillerRow(cells: readonly string[], titles: readonly string[]): boolean {
  return (
    cells.every((cell, at) => cell === '' || (at === 0 && cell === '```')) ||
    cells[0]?.startsWith('# ') === true ||
    titles.every((title, at) => title === (cells[at] ?? ''))
  );
}

/** Whether a cell is the caption of a row of totals, such as `Total` or `Sum: 3 devices`. */
export function isTotalCaption(cell: string): boolean {
  return /^(?:(?:grand |sub-?)?totals?|sum|summe|gesamt(?:summe|ergebnis)?|totaal|totale|合计|总计)(?: ?:|: .*| \(.*\))?$/i.test(
    cell,
  );
}
