/**
 * The step that precedes encoding: it checks that a program's value is *data*, and converts class instances in it. Data
 * is what a node may send and receive: primitives, plain objects, arrays, dates, maps, sets and byte arrays. An
 * instance of a registered class can be put into an *envelope*, which keeps the name of its class so that the receiver
 * can restore it.
 */
import {
  type CheckFieldLimits,
  type DataError,
  findDataError,
  isData,
  notData,
  type Replacer,
  toDataOfThisRealm,
} from '../../base/data.ts';
import { ClusterError } from '../../base/errors.ts';
import { textToBytes } from '../../base/text.ts';
import { unwrapInstances, wrapInstance } from './class-envelope.ts';
import { encodeInstance } from './register-class.ts';

/**
 * Limit on the number of fields in an object, and on the bytes in a field name, that the MessagePack decoder of every
 * release accepts.
 */
export const fieldsMax = 65_535;

/**
 * Converts a value to plain data. By default, an instance is converted by the `encode` of its class, or else as for
 * JSON. Throws `invalid-value` with the path of the part that is not data.
 */
export function toEncodable(value: unknown, replace: Replacer = encodeInstance): unknown {
  try {
    const data = toDataOfThisRealm(value, replace);
    if (data !== notData) return data;
  } catch {
    // A getter or `toJSON` threw. The search below reports it.
  }
  // The value is not data, so find the path of the bad part. The search runs without envelopes, which would appear in
  // that path. If it finds nothing, the extra nesting levels of the envelopes were the cause.
  const problem = findDataError(value, replace === wrapInstance ? encodeInstance : replace);
  throw dataError(problem ?? { path: '', why: 'it is nested too deeply, or changes while it is read' });
}

/**
 * Returns the value as another node would receive it, or the value itself if it is plain data. Throws `invalid-value`.
 */
export function toReceived(value: unknown): unknown {
  return findDataError(value) === undefined ? value : unwrapInstances(toEncodable(value, wrapInstance));
}

let conversionCount = 0;

/**
 * Returns how many values `toPackable` has had to convert. If the count is unchanged after encoding a value, that value
 * has no class instances.
 */
export function countConversions(): number {
  return conversionCount;
}

/**
 * Like `toEncodable`, for the MessagePack that nodes exchange and streams store. It also puts registered classes into
 * envelopes, and enforces `fieldsMax`. `check` is called for each field that may exceed that limit. A caller that
 * passes its own function MUST call `checkFieldLimits` from it.
 */
export function toPackable(value: unknown, check: CheckFieldLimits = checkFieldLimits): unknown {
  try {
    if (isData(value, 0, check)) return value;
  } catch (error) {
    // Other errors come from a getter, and `toEncodable` reports them.
    if (error instanceof ClusterError && error.code === 'invalid-value') throw error;
  }
  conversionCount += 1;
  const data = toEncodable(value, wrapInstance);
  // The result is known to be data. This second traversal is only for `check`, which throws for oversized objects.
  isData(data, 0, check);
  return data;
}

/** Whether a field name has more than `fieldsMax` bytes. */
function isNameTooLong(name: string): boolean {
  return name.length > fieldsMax || (name.length > fieldsMax / 3 && textToBytes(name).length > fieldsMax);
}

/**
 * Throws `invalid-value` if the name of a field has more than `fieldsMax` bytes, or if its object has more than
 * `fieldsMax` fields. `fieldNumber` is the number of fields up to and including this one. For speed, the traversal of a
 * value calls this only if the name is long or that number is high.
 */
export function checkFieldLimits(name: string, fieldNumber: number): void {
  const isLong = isNameTooLong(name);
  if (!isLong && fieldNumber <= fieldsMax) return;
  const reason = isLong
    ? `the name of a field may have at most ${fieldsMax} bytes; use a Map`
    : `an object may have at most ${fieldsMax} fields; use a Map or a list`;
  throw dataError({ path: `the object with the field ${JSON.stringify(name.slice(0, 40))}`, why: reason });
}

/** The error for a value that a codec cannot carry. */
export function dataError(problem: DataError): ClusterError {
  const where = problem.path === '' ? 'the value' : problem.path;
  return new ClusterError('invalid-value', `${where}: ${problem.why}`, { details: [problem] });
}

/** The error for bytes that a codec cannot read. */
export function malformed(codec: string, reason: string, cause?: unknown): ClusterError {
  return new ClusterError('invalid-value', `malformed ${codec}: ${reason}`, cause === undefined ? {} : { cause });
}
