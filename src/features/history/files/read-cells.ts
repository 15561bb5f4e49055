import { describeGiven } from '../../../core/option-checks.js';
import type { HistoryValue } from '../api.js';
import { findTimesInZone, type Offsets } from '../../../core/time/zone-offsets.js';
import { findDateMs, findWrittenTime, type WrittenTime } from '../query/time-text.js';
import { invalid } from './file-columns.js';
import { unprotectText } from './spreadsheet-text.js';

/** What spreadsheets, databases and data frames write where a value is missing. */
const missing = /^(?:|-|n\/?a|#n\/a|nan|null|\\N)$/i;
/** In other letter cases it is a usual state, as of a fault. */
const missingInPython = 'None';
const plainNumber = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
/** Such as `1,5`, `1 200`, `(3)`, `12 %` or `€4`. */
const otherNumber = /^[(\p{Sc}\s+−–-]*\p{Nd}[\p{Nd}\s.,'’．，]*(?:e[+-]?\d+)?[)%\p{Sc}\s-]*$/iu;
/** A calculation that has failed, such as `inf` or `#DIV/0!`. */
const failure = /^(?:[+-]?inf(?:inity)?|#[A-Z/\d]+[!?]|#{3,})$/i;
/** Such as `007` or `10.0.0.1`: a number would lose a part of them. */
const code = /^(?:0\d+|\d{1,3}(?:\.\d{1,3}){3})$/;

/** The value of a cell of a CSV file; `undefined` if it has none. `type` is empty unless the row names one. Throws `invalid-value`. */
export function readValueCell(cell: string, type: string, hasDecimalComma: boolean): HistoryValue | undefined {
  if (type === 'text') return cell === '' ? undefined : unprotectText(cell);
  if (type === '' && cell.startsWith("'")) return unprotectText(cell);
  const text = unprotectText(cell).trim();
  if (isMissing(text)) return undefined;
  if (type !== '') return readTyped(text, type, hasDecimalComma);
  if (code.test(text)) return text;
  return findBoolean(text) ?? readNumber(text, false, hasDecimalComma) ?? cell;
}

/** Says whether a cell with this text has no value. */
export function isMissing(text: string): boolean {
  return missing.test(text) || text === missingInPython;
}

/** A cell that holds a name or a time. It is empty for a cell without a plain value. */
export function cellToText(cell: unknown): string {
  if (typeof cell === 'number' || typeof cell === 'bigint') return String(cell);
  return typeof cell === 'string' ? cell : '';
}

/** A time from a text, a number or a date. Throws `invalid-value`. */
export function readTimeCell(cell: unknown, title: string, offsetAt: Offsets | undefined): number {
  const dateMs = findDateMs(cell);
  if (dateMs !== undefined) return dateMs;
  const text = cellToText(cell).trim();
  if (text === '') throw invalid('the time is empty');
  if (/^\d{9,19}(?:\.\d+)?$/.test(text)) return epochToMs(text, /ms$/i.test(title));
  const written = findWrittenTime(text);
  if (written === undefined) throw invalid(`write the time as 2026-01-31T08:00:00Z, not as ${describeGiven(text)}`);
  return toTime(written, text, offsetAt);
}

/** The time that a date with or without an offset means. Throws `invalid-value` unless that is exactly one. */
export function toTime({ clockMs, offsetMs }: WrittenTime, text: string, offsetAt: Offsets | undefined): number {
  if (offsetMs !== undefined) return clockMs - offsetMs;
  if (offsetAt === undefined) throw invalid(`${text} names no time zone: give --zone, such as UTC or Europe/Berlin`);
  const [timeMs, second] = findTimesInZone(clockMs, offsetAt);
  if (timeMs !== undefined && second === undefined) return timeMs;
  throw invalid(
    `the clocks ${timeMs === undefined ? 'skip' : 'repeat'} ${text} in this zone: write it with its offset`,
  );
}

/** The number of digits tells seconds from their parts, for all times from 1973 on. */
function epochToMs(text: string, isMs: boolean): number {
  const [whole = '', part = ''] = text.split('.');
  if (isMs) return Number(whole);
  if (whole.length <= 11) return Number(whole + part.padEnd(3, '0').slice(0, 3));
  return Number(whole.slice(0, whole.length - 3 * Math.floor((whole.length - 12) / 3)));
}

function readTyped(text: string, type: string, hasDecimalComma: boolean): HistoryValue | undefined {
  if (type === 'number') return readNumber(text, true, hasDecimalComma);
  if (type === 'long') {
    if (/^-?\d{1,20}$/.test(text)) return BigInt(text);
    throw invalid(
      `${describeGiven(text)} is no whole number; if a spreadsheet has rounded it, format the column as text`,
    );
  }
  if (type !== 'boolean') throw invalid(`give number, long, text or boolean as type, not ${describeGiven(type)}`);
  const value = findBoolean(text);
  if (value === undefined) throw invalid(`${describeGiven(text)} is neither true nor false`);
  return value;
}

function findBoolean(text: string): boolean | undefined {
  return /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : undefined;
}

function readNumber(text: string, isNeeded: boolean, hasDecimalComma: boolean): number | bigint | undefined {
  // The dot becomes a comma, which no number has.
  const dotted = hasDecimalComma ? text.replaceAll(/[.,]/g, (sign) => (sign === ',' ? '.' : ',')) : text;
  const plain = dotted.replaceAll('\u2212', '-');
  if (plain.length <= 400 && plainNumber.test(plain)) {
    const isLong = !isNeeded && /^-?\d{16,}$/.test(plain);
    return isLong ? BigInt(plain) : Number(plain);
  }
  if (!isNeeded && (text.length > 40 || !(otherNumber.test(text) || failure.test(text)))) return undefined;
  const remedy = hasDecimalComma ? 'write it as 1234,5' : 'write it as 1234.5, or give --decimal-comma for 1234,5';
  throw invalid(`${describeGiven(text)} is no plain number: ${remedy}${isNeeded ? '' : "; a text begins with '"}`);
}
