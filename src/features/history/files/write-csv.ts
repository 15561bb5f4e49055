/**
 * Formats the readings of a history export as CSV that a spreadsheet can open and an import can read back. A point is
 * the readings of one device at one time.
 */
import { timeToText } from '../../../base/date-text.ts';
import type { HistoryPoint, HistoryValue } from '../api.ts';
import { protectText } from './spreadsheet-text.ts';

/** The header line. Excel needs the byte order mark to read UTF-8. */
export const csvHeader = '\uFEFFdevice,time,property,value,type\r\n';

/** Formats one line per reading, because the set of properties is not known until the last point is read. */
export function pointsToCsv(
  points: readonly HistoryPoint[],
  formatTime: (timeMs: number) => string = timeToText,
): string {
  let lines = '';
  for (const { device, timeMs, properties } of points) {
    const start = `${toCell(device)},${formatTime(timeMs)},`;
    for (const [path, value] of Object.entries(properties)) lines += `${start}${toCell(path)},${toCells(value)}\r\n`;
  }
  return lines;
}

function toCells(value: HistoryValue): string {
  if (typeof value === 'string') return `${toCell(value)},text`;
  if (typeof value === 'boolean') return `${value},boolean`;
  if (typeof value === 'bigint') return `'${value},long`;
  // A spreadsheet keeps only 15 digits, so longer integers are escaped.
  return Number.isSafeInteger(value) && Math.abs(value) >= 1e15 ? `'${value},long` : `${value},number`;
}

/**
 * Formats a string as a cell that a spreadsheet shows unchanged. Set `isAmbiguous` if an import would read it as
 * something other than a string.
 */
export function toCell(text: string, isAmbiguous = false): string {
  const plain = protectText(text);
  const cell = isAmbiguous && plain === text ? `'${text}` : plain;
  return /[",;\t\r\n]|\s$/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell;
}
