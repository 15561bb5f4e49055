/**
 * The step that precedes encoding: it checks that a program's value is *data*, and converts class instances in it. Data
 * is what a node may send and receive: primitives, plain objects, arrays, dates, maps, sets, bytes and a few more.
 * An instance of a registered class can be put into an *envelope*, which keeps the name of its class so that the receiver
 * can restore it.
 */
import { cloneData, type DataError, findDataError, notData, type Replacer } from '../../base/data.ts';
import { ClusterError } from '../../base/errors.ts';
import { textToBytes } from '../../base/text.ts';
import { unwrapInstances, wrapInstance, checkInstance, wrapLeaves } from './class-envelope.ts';
import { encodeInstance } from './register-class.ts';
import { type CheckFieldLimits, isPackable, noteConversion } from './packable.ts';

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
  return needsNoConversion(value) ? value : convert(value, replace);
}

function needsNoConversion(value: unknown, check?: CheckFieldLimits): boolean {
  try {
    return isPackable(value, 0, check);
  } catch (error) {
    if (check !== undefined && error instanceof ClusterError && error.code === 'invalid-value') throw error;
    // A getter threw, which the conversion reports.
    return false;
  }
}

/** Returns a converted copy. */
function convert(value: unknown, replace: Replacer): unknown {
  try {
    const data = cloneData(value, replace);
    if (data !== notData) return data;
  } catch {
    // A getter or `toJSON` threw. The search below reports it.
  }
  // If the search finds nothing, the extra nesting levels of the envelopes were the cause.
  throw dataError(findDataError(value, replace === wrapInstance ? checkInstance : replace) ?? tooDeep);
}

const tooDeep: DataError = { path: '', why: 'it is nested too deeply, or changes while it is read' };

/**
 * Returns the value as another node would receive it, or the value itself if it is plain data. Throws `invalid-value`.
 */
export function toReceived(value: unknown): unknown {
  return needsNoConversion(value) ? value : unwrapInstances(convert(value, wrapInstance));
}

/**
 * Prepares a value for the MessagePack that nodes exchange and store, so that it arrives exactly, or throws
 * `invalid-value`. `check` is called for each field that may exceed `fieldsMax`. A caller that passes its own function
 * MUST call `checkFieldLimits` from it.
 */
export function toPackable(value: unknown, check: CheckFieldLimits = checkFieldLimits): unknown {
  if (needsNoConversion(value, check)) return value;
  noteConversion();
  const data = convert(value, wrapInstance);
  if (isPackable(data, 0, check)) return data;
  const wrapped = wrapLeaves(data);
  if (isPackable(wrapped, 0, check)) return wrapped;
  throw dataError(tooDeep);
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
