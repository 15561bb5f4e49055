import { ClusterError, isErrorCode, withoutCode } from '../../base/errors.js';

/** An error as it crosses the link between an edge and its hub. */
export interface Refusal {
  readonly kind: 'refusal';
  /** The number of the request or call that failed. */
  readonly id: number;
  readonly code: string;
  readonly text: string;
}

/** Tells the other side why a request or call failed. */
export function errorToRefusal(id: number, error: unknown): Refusal {
  const { code, message } = ClusterError.from(error, 'internal');
  return { kind: 'refusal', id, code, text: message };
}

/** Returns the error of the other side for the caller. */
export function refusalToError({ code, text }: Refusal): ClusterError {
  return new ClusterError(isErrorCode(code) ? code : 'remote', withoutCode(text));
}
