import { type DataFault, findDataFault, notData, toOwnData } from '../../core/data.js';
import { ClusterError } from '../../core/errors.js';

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

/** The error for a value that a codec cannot carry. */
export function dataError(fault: DataFault): ClusterError {
  const where = fault.path === '' ? 'the value' : fault.path;
  return new ClusterError('invalid-value', `${where}: ${fault.why}`, { details: [fault] });
}

/** The error for bytes that a codec cannot read. */
export function malformed(codec: string, why: string, cause?: unknown): ClusterError {
  return new ClusterError('invalid-value', `malformed ${codec}: ${why}`, cause === undefined ? {} : { cause });
}
