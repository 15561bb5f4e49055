import type { Sheet } from 'read-excel-file/universal';
import { isDate } from '../../core/data.js';
import { timeToText } from '../../core/date-text.js';
import { ClusterError, errorText } from '../../core/errors.js';
import { bytesToText, textToBytes } from '../../core/text.js';

/** What a person says about a workbook. */
export interface WorkbookOptions {
  /** It may be missing if only one sheet has cells. */
  readonly sheet?: string | undefined;
  /** Texts have numbers such as `21,5`, so the real numbers are written like that too. */
  readonly decimalComma?: boolean | undefined;
}

/** A spreadsheet keeps 15 digits. */
const exactMax = 1e15;
/** Strict Open XML has its dates as texts of ISO 8601, in cells of the type `d`. */
const dateType = /\st=["']d["']/;
const dateCell = /<(?:\w+:)?c(?=[^>]*\st=["']d["'])\s[^>]*(?<!\/)>.*?<\/(?:\w+:)?c>/gs;
const localTime = /(>\d{4}-\d\d-\d\dT[\d:.]+)</;

/** Says whether a file begins like `.xlsx`, which is a ZIP archive. */
export function isWorkbook(start: Uint8Array): boolean {
  return start[0] === 0x50 && start[1] === 0x4b && start[2] === 3;
}

/** One sheet as CSV with commas, so that an import has the same rules for both. A date has no zone. Rejects with `invalid-value`. */
export async function workbookToCsv(bytes: Uint8Array, { sheet, decimalComma }: WorkbookOptions): Promise<Uint8Array> {
  const sheets = await readSheets(bytes).catch((error: unknown) => {
    throw invalid(`this archive is no workbook of the type .xlsx, or is damaged: ${errorText(error)}`);
  });
  const filled = sheets.filter(({ data }) => data.length > 0);
  const [chosen, other] = filled.filter((one) => one.sheet === (sheet ?? one.sheet));
  if (chosen === undefined || other !== undefined) {
    const names = filled.map((one) => one.sheet).join(', ');
    throw invalid(names === '' ? 'this workbook is empty' : `give --sheet with one of these sheets: ${names}`);
  }
  const toCell = (cell: unknown): string => `"${cellToText(cell, decimalComma === true).replaceAll('"', '""')}"`;
  return textToBytes(chosen.data.map((row) => `${row.map(toCell).join()}\n`).join(''));
}

async function readSheets(bytes: Uint8Array): Promise<readonly Sheet[]> {
  const { unzipSync, zipSync } = await import('fflate');
  const { default: read } = await import('read-excel-file/universal');
  const parts = Object.entries(unzipSync(bytes, { filter: ({ name }) => /\.(?:xml|rels)$/.test(name) }));
  const archive = zipSync(Object.fromEntries(parts.map(([name, xml]) => [name, fixZones(xml)])), { level: 0 });
  return read(archive.buffer, { trim: false });
}

/** The library reads such a date in the zone of this machine, or drops its own zone. So it gets them in UTC like all others, or as texts. */
function fixZones(xml: Uint8Array): Uint8Array {
  const text = bytesToText(xml);
  if (!dateType.test(text)) return xml;
  const fix = (cell: string): string =>
    localTime.test(cell) ? cell.replace(localTime, '$1Z<') : cell.replace(dateType, ' t="str"');
  return textToBytes(text.replaceAll(dateCell, fix));
}

function cellToText(cell: unknown, hasDecimalComma: boolean): string {
  if (typeof cell === 'object' && cell !== null && isDate(cell)) {
    // A date is a fraction of days, which the library rounds down. So a whole second can lack a millisecond.
    return timeToText(cell.valueOf() + Number(cell.valueOf() % 1000 === 999)).slice(0, -1);
  }
  if (typeof cell === 'string' || typeof cell === 'boolean') return String(cell);
  if (typeof cell !== 'number') return '';
  // In this form an import sees that an id has lost digits.
  const text = Math.abs(cell) < exactMax ? String(cell) : cell.toExponential().toUpperCase();
  return hasDecimalComma ? text.replace('.', ',') : text;
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}
