import { type CheckWide, type DataFault, findDataFault, isData, notData, toOwnData } from '../../core/data.js';
import { ClusterError } from '../../core/errors.js';
import { textToBytes } from '../../core/text.js';

/** The most fields of an object, and bytes of the name of a field, that the MessagePack of every release reads. */
export const fieldsMax = 65_535;

/** Returns the value in a form that codecs can carry. Throws `invalid-value` with the path of the part that is not data. */
export function toEncodable(value: unknown): unknown {
  try {
    const own = toOwnData(value);
    if (own !== notData) return own;
  } catch {
    // A getter of the value threw: the search below says so.
  }
  throw dataError(findDataFault(value) ?? { path: '', why: 'it is not data' });
}

/** `toEncodable` for the MessagePack of nodes and streams, which also has `fieldsMax`. `check` MUST call `checkWidth`. */
export function toPackable(value: unknown, check: CheckWide = checkWidth): unknown {
  try {
    if (isData(value, 0, check)) return value;
  } catch (error) {
    // Other errors come from a getter, and `toEncodable` says so.
    if (error instanceof ClusterError && error.code === 'invalid-value') throw error;
  }
  const own = toEncodable(value);
  isData(own, 0, check);
  return own;
}

/** Says whether the name of a field has more bytes than `fieldsMax`. */
export function isNameTooLong(name: string): boolean {
  return name.length > fieldsMax || (name.length > fieldsMax / 3 && textToBytes(name).length > fieldsMax);
}

/** A `CheckWide`. Throws `invalid-value`. */
export function checkWidth(name: string, count: number): void {
  const isLong = isNameTooLong(name);
  if (!isLong && count <= fieldsMax) return;
  const why = isLong
    ? `the name of a field may have at most ${fieldsMax} bytes; use a Map`
    : `an object may have at most ${fieldsMax} fields; use a Map or a list`;
  throw dataError({ path: `the object with the field ${JSON.stringify(name.slice(0, 40))}`, why });
}

/** The error for a value that a codec cannot carry. */
export function dataError(fault: DataFault): ClusterError {
  const where = fault.path === '' ? 'the value' : fault.path;
  return new ClusterError('invalid-value', `${where}: ${fault.why}`, { details: [fault] });
}

/** The error for bytes that a codec cannot read. */
export function malformed(codec: string, why: string, cause?: unknown): ClusterError {
  return new ClusterError('invalid-value', `malformed ${codec}: ${why}`, cause === undefined ? {} : { cause });
}
