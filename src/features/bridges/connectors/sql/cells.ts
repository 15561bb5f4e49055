/**
 * Converts the values that a bridge writes to an SQL table into cells, and back. A cell is a parameter of a statement,
 * in the form that its column's type needs.
 */
import { isUtf8 } from 'node:buffer';
import { isBytes } from '../../../../base/data.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { toJson } from '../../../../base/plain-json.ts';
import { toBuffer } from '../clients.ts';
import { readTime } from '../read-time.ts';
import { valueToString } from '../values.ts';
import type { Cell, ColumnKind, ColumnType, Dialect } from './database.ts';

/**
 * Converts a value for a column. Throws `invalid-value` if it does not fit. A string for an array column is unchanged,
 * so it can have the form `{1,2}`.
 */
export function toCell(value: unknown, type: ColumnType | undefined, dialect: Dialect): Cell {
  if (type?.isArray !== true) return toScalar(value, type, dialect);
  if (!Array.isArray(value)) return toScalar(value, undefined, dialect);
  // A nested list is another dimension, except in an array of JSON.
  return value.map((item: unknown) =>
    Array.isArray(item) && type.kind !== 'json' ? toCell(item, type, dialect) : toScalar(item, type, dialect),
  );
}

/** Converts a cell that was read. The drivers return long integers and decimals as strings. */
export function cellToValue(cell: unknown, type: ColumnType | undefined): unknown {
  if (type?.kind !== 'number' || cell === null) return cell;
  return Array.isArray(cell) ? cell.map((item: unknown) => cellToValue(item, type)) : Number(cell);
}

/** Returns an upper bound for the size of a cell in a statement. */
export function escapedBytesMax(cell: Cell): number {
  // Escaping can double each byte, and 32 bytes cover quotes, separators and any number.
  if (typeof cell === 'string' || isBytes(cell)) return 32 + 2 * Buffer.byteLength(cell);
  return typeof cell === 'object' && cell !== null
    ? cell.reduce<number>((sum, item) => sum + escapedBytesMax(item), 32)
    : 32;
}

function toScalar(value: unknown, type: ColumnType | undefined, dialect: Dialect): Cell {
  if (value === null || value === undefined) return null;
  return type?.kind === 'time' ? toTimeCell(value, type, dialect) : toPlainCell(value, type?.kind, dialect);
}

function toPlainCell(value: unknown, kind: ColumnKind | undefined, dialect: Dialect): Cell {
  if (kind === 'json') return toJson(value);
  if (typeof value === 'boolean') return kind === 'number' ? Number(value) : value;
  if (typeof value === 'number' && Number.isFinite(value)) return value;
  if (typeof value === 'number' && kind === 'number' && dialect.storesNanAsNull === true) return null;
  if (isBytes(value)) return bytesToCell(toBuffer(value), kind);
  return kind === 'binary' ? dialect.binary(valueToString(value)) : valueToString(value);
}

/**
 * Formats a time. All cells of a column have the same length, so an upsert can compare them as strings. Digits beyond
 * the column's precision are truncated, because a server may round up.
 */
function toTimeCell(value: unknown, { digits = 3, isDay }: ColumnType, dialect: Dialect): string {
  const { ms, ns, offsetMs = 0 } = readTime(value);
  // A date column gets the calendar day in the zone that the value was written in.
  if (isDay === true) return dialect.time(ms + offsetMs);
  return dialect.time(
    ms,
    String(ns)
      .padStart(6, '0')
      .slice(0, Math.max(0, digits - 3)),
  );
}

/** Bytes for a non-binary column are sent as a string. PostgreSQL would read the bytes of `21.5` as a binary number. */
function bytesToCell(bytes: Buffer, kind: ColumnKind | undefined): Cell {
  if (kind === 'binary') return bytes;
  if (isUtf8(bytes)) return bytes.toString();
  throw new ClusterError('invalid-value', 'bytes that are not text need a column of a binary type');
}
