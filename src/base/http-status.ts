import { isServerError } from './error-marks.ts';
import { ClusterError, type ErrorCode } from './errors.ts';
import { isTransient } from './failures.ts';

/** The HTTP status of each error code. Codes that are not listed are server errors (500). */
const statuses: Readonly<Partial<Record<ErrorCode, number>>> = {
  'invalid-options': 400,
  'invalid-topic': 400,
  'invalid-value': 400,
  unauthorized: 403,
  'not-found': 404,
  'no-responders': 404,
  conflict: 409,
  'group-conflict': 409,
  incompatible: 409,
  'in-use': 409,
  'too-large': 413,
  overloaded: 429,
  remote: 502,
  'link-lost': 502,
  'not-executed': 503,
  stopped: 503,
  'not-started': 503,
  unavailable: 503,
  'quorum-lost': 503,
  'deadline-exceeded': 504,
};

/** Returns the HTTP status with which an error is reported to an external client. */
export function errorToStatus(error: unknown): number {
  const status = statuses[ClusterError.from(error, 'internal').code] ?? 500;
  // A handler's wrong output or failed call keeps its code, but must not tell the client that its request was wrong.
  if (status >= 500 || !isServerError(error)) return status;
  return isTransient(error) ? 503 : 500;
}
