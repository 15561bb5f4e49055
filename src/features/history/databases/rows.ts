/**
 * The columns that all external databases of a history share, and the parsing of their rows. A row is a reading (one
 * value of a device's property), an entry (an event, command, connect or alarm), or a summary of the readings of one
 * period.
 */
import { ClusterError } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import type { HistoryEntry, HistoryEntryKind, HistoryValue } from '../api.ts';
import type { Summary } from '../machine/summary.ts';
import type { Reading, Row } from './history-database.ts';

/** A value, spread over three columns. A bigint has its digits in `text`, and the nearest float in `number`. */
export interface Cells {
  readonly type: 'number' | 'integer' | 'boolean' | 'text';
  readonly number: number | undefined;
  readonly text: string | undefined;
}

/** Converts a value to its cells, and escapes a string. */
export function valueToCells(value: HistoryValue, escape: (text: string) => string = escapeText): Cells {
  if (typeof value === 'number') return { type: 'number', number: value, text: undefined };
  if (typeof value === 'string') return { type: 'text', number: undefined, text: escape(value) };
  if (typeof value === 'boolean') return { type: 'boolean', number: Number(value), text: undefined };
  return { type: 'integer', number: Number(value), text: String(value) };
}

/** Replaces each character that a database cannot store with `␛` and four hex digits. `unsafe` MUST also match `␛`. */
export function escapeText(text: string, unsafe = /[\0␛]/g): string {
  return text.replaceAll(unsafe, (char) => `␛${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Reads a string cell, and reverses `escapeText`. */
export function readText(cell: unknown): string {
  if (typeof cell !== 'string') return throwMalformed('text');
  return cell.replaceAll(/␛([\da-f]{4})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}

/** Reads a numeric cell. Some databases return 64-bit integers as strings. */
export function readNumber(cell: unknown): number {
  const number = typeof cell === 'number' || typeof cell === 'string' ? Number(cell) : Number.NaN;
  return Number.isFinite(number) ? number : throwMalformed('number');
}

/**
 * Hashes the value of an entry. The hash is part of the row's key, so that only a true duplicate replaces an entry with
 * the same device, time, kind and name.
 */
export function digestOf(json: string): number {
  return hashText(json);
}

/** Reads `device`, `property`, `ms`, `type`, `number` and `text`. */
export function rowToReading(row: Row): Reading {
  const [device, property] = [readText(row['device']), readText(row['property'])];
  return { device, property, timeMs: readNumber(row['ms']), value: readValue(row, '') };
}

/** Reads `device`, `ms`, `kind`, `name` and `value`. */
export function rowToEntry(row: Row, kinds: readonly HistoryEntryKind[]): HistoryEntry {
  return {
    device: readText(row['device']),
    timeMs: readNumber(row['ms']),
    kind: kinds.find((kind) => kind === row['kind']) ?? throwMalformed('kind of entry'),
    name: readText(row['name']),
    value: JSON.parse(readText(row['value'])),
  };
}

/**
 * False if the row summarizes a number beyond 2^53. A database would round such an integer, or fail on a sum that is
 * too large.
 */
export function isExactRow(row: Row): boolean {
  if (readNumber(row['numbers']) === 0) return true;
  return Math.max(-readNumber(row['low']), readNumber(row['high'])) <= Number.MAX_SAFE_INTEGER;
}

/**
 * Reads the summary of one period. `readings` counts all its readings and `numbers` the numeric ones, whose minimum,
 * maximum and sum are `low`, `high` and `total`. Optional columns have its first and last value (prefixes `first_` and
 * `last_`), its first and last number (`meter_first` and `meter_last`), and a meter's consumption (`increase`). Fields
 * whose columns are missing are 0.
 */
export function rowToSummary(row: Row): Summary {
  const numbers = readNumber(row['numbers']);
  const read = (name: string): number => (numbers === 0 || row[name] === undefined ? 0 : readNumber(row[name]));
  const hasEnds = row['first_type'] !== undefined;
  return {
    count: readNumber(row['readings']),
    first: hasEnds ? readValue(row, 'first_') : 0,
    firstMs: readNumber(row['first_ms']),
    last: hasEnds ? readValue(row, 'last_') : 0,
    lastMs: readNumber(row['last_ms']),
    numbers,
    min: read('low'),
    max: read('high'),
    sum: read('total'),
    firstNumber: read('meter_first'),
    lastNumber: read('meter_last'),
    increase: read('increase'),
  };
}

function readValue(row: Row, prefix: string): HistoryValue {
  const type = row[`${prefix}type`];
  if (type === 'number') return readNumber(row[`${prefix}number`]);
  if (type === 'boolean') return readNumber(row[`${prefix}number`]) !== 0;
  const text = readText(row[`${prefix}text`]);
  if (type === 'text') return text;
  return type === 'integer' && /^-?\d{1,20}$/.test(text) ? BigInt(text) : throwMalformed('type of reading');
}

function throwMalformed(what: string): never {
  throw new ClusterError('invalid-value', `a row lacks its ${what}: has another program written to the table?`);
}
