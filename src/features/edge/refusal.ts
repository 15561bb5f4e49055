import { toSendableDetails } from '../../base/error-body.ts';
import { addMarks, type ErrorMarks, marksOf, readMarks } from '../../base/error-marks.ts';
import { ClusterError, isErrorCode, withoutCode } from '../../base/errors.ts';
import { type Expectation, toExpectation, toReceivedCause } from '../../base/unexpected-errors.ts';

/** Wire form of an error on the link between an edge and its hub. */
export interface Refusal extends ErrorMarks, Expectation {
  readonly kind: 'refusal';
  /** Id of the request or call that failed. */
  readonly id: number;
  readonly code: string;
  readonly text: string;
  readonly details?: unknown;
}

/** Converts an error to the message that reports it to the other side. */
export function errorToRefusal(id: number, error: unknown): Refusal {
  const known = ClusterError.from(error, 'internal');
  const details = toSendableDetails(known.details);
  return {
    kind: 'refusal',
    id,
    code: known.code,
    text: known.message,
    ...(details !== undefined && { details }),
    ...marksOf(known),
    ...toExpectation(known),
  };
}

/** Converts a refusal from the other side to an error for the caller. */
export function refusalToError(refusal: Refusal): ClusterError {
  const { code, text } = refusal;
  const details = toSendableDetails(refusal.details);
  const [knownCode, message] = [isErrorCode(code) ? code : 'remote', withoutCode(text)] as const;
  const error = new ClusterError(knownCode, message, { details, cause: toReceivedCause(knownCode, message, refusal) });
  return addMarks(error, readMarks(refusal));
}
