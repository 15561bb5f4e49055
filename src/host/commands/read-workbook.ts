import { isDate } from '../../core/data.js';
import { timeToText } from '../../core/date-text.js';
import { ClusterError, errorText } from '../../core/errors.js';
import { textToBytes } from '../../core/text.js';

/** What a person says about a workbook. */
export interface WorkbookOptions {
  /** It may be missing if only one sheet has cells. */
  readonly sheet?: string | undefined;
  /** Texts have numbers such as `21,5`, so the real numbers are written like that too. */
  readonly decimalComma?: boolean | undefined;
}

/** A spreadsheet keeps 15 digits. */
const exactMax = 1e15;

/** Says whether a file begins like `.xlsx`, which is a ZIP archive. */
export function isWorkbook(start: Uint8Array): boolean {
  return start[0] === 0x50 && start[1] === 0x4b && start[2] === 3;
}

/** One sheet as CSV with commas, so that an import has the same rules for both. A date has no zone. Rejects with `invalid-value`. */
export async function workbookToCsv(bytes: Uint8Array, { sheet, decimalComma }: WorkbookOptions): Promise<Uint8Array> {
  const { default: readSheets } = await import('read-excel-file/universal');
  const sheets = await readSheets(new Uint8Array(bytes).buffer, { trim: false }).catch((error: unknown) => {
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
