import {
  type CheckWide,
  type DataFault,
  findDataFault,
  isData,
  notData,
  type Replacer,
  toOwnData,
} from '../../base/data.js';
import { ClusterError } from '../../base/errors.js';
import { textToBytes } from '../../base/text.js';
import { unwrapInstances, wrapInstance } from './class-envelope.js';
import { encodeInstance } from './register-class.js';

/** The most fields of an object, and bytes of the name of a field, that the MessagePack of every release reads. */
export const fieldsMax = 65_535;

/** Returns the value as data, by default with its instances converted by their `encode`, or else as for JSON. Throws `invalid-value` with the path of the part that is not data. */
export function toEncodable(value: unknown, replace: Replacer = encodeInstance): unknown {
  try {
    const own = toOwnData(value, replace);
    if (own !== notData) return own;
  } catch {
    // A getter or `toJSON` threw: the search below says so.
  }
  // Envelopes would show in the path. If there is no fault without them, their levels are the fault.
  const fault = findDataFault(value, replace === wrapInstance ? encodeInstance : replace);
  throw dataError(fault ?? { path: '', why: 'it is nested too deeply, or changes while it is read' });
}

/** Returns what another node would get, or the value itself if it is data. Throws `invalid-value`. */
export function toReceived(value: unknown): unknown {
  return findDataFault(value) === undefined ? value : unwrapInstances(toEncodable(value, wrapInstance));
}

let conversionCount = 0;

/** The number of values that `toPackable` had to convert. If encoding leaves it as it was, the value has no instances. */
export function countConversions(): number {
  return conversionCount;
}

/** `toEncodable` for the MessagePack of nodes and streams, which also has registered classes and `fieldsMax`. `check` MUST call `checkWidth`. */
export function toPackable(value: unknown, check: CheckWide = checkWidth): unknown {
  try {
    if (isData(value, 0, check)) return value;
  } catch (error) {
    // Other errors come from a getter, and `toEncodable` says so.
    if (error instanceof ClusterError && error.code === 'invalid-value') throw error;
  }
  conversionCount += 1;
  const own = toEncodable(value, wrapInstance);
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
