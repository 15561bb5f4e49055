import { ClusterError, isErrorCode, withoutCode } from '../../base/errors.js';

/** Wire form of an error on the link between an edge and its hub. */
export interface Refusal {
  readonly kind: 'refusal';
  /** Id of the request or call that failed. */
  readonly id: number;
  readonly code: string;
  readonly text: string;
}

/** Converts an error to the message that reports it to the other side. */
export function errorToRefusal(id: number, error: unknown): Refusal {
  const { code, message } = ClusterError.from(error, 'internal');
  return { kind: 'refusal', id, code, text: message };
}

/** Converts a refusal from the other side to an error for the caller. */
export function refusalToError({ code, text }: Refusal): ClusterError {
  return new ClusterError(isErrorCode(code) ? code : 'remote', withoutCode(text));
}
