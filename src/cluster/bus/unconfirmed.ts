/** The error of an event that was not confirmed. Its `details` are the report. */
import { ClusterError, type ErrorCode, readField, withoutCode } from '../../base/errors.ts';
import type { ConfirmReport } from './api.ts';

type Why = ConfirmReport['missing'][number]['why'];

const failures: Readonly<Record<Why, readonly [code: ErrorCode, description: string]>> = {
  'handler-failed': ['handler-failed', 'a handler has failed'],
  dropped: ['unavailable', 'it was dropped: a queue was full, a subscription ended, or it expired'],
  refused: ['unavailable', 'the chosen member of a group has left'],
  'link-lost': ['link-lost', 'the connection was lost, and it may have arrived'],
  deadline: ['deadline-exceeded', 'the time is up, and it may still be handled'],
};

/** Number of nodes that a message names. The report has all. */
const namedNodesMax = 3;

/** Creates the error for a report. `stopReason` is set if the bus has stopped, which ends all waits. */
export function createUnconfirmedError(
  topic: string,
  report: ConfirmReport,
  stopReason: string | undefined,
): ClusterError {
  const { local, missing, dropped, confirmed, unsendable } = report;
  const [first] = missing;
  const subject = `an event on ${topic} is not confirmed`;
  if (stopReason !== undefined) return new ClusterError('stopped', `${subject}: ${stopReason}`, { details: report });
  if (unsendable !== undefined) {
    const context = { details: report, ran: local + confirmed.length > 0 };
    return new ClusterError(unsendable.code, `${subject}: ${unsendable.message}`, context);
  }
  if (first === undefined && dropped === 0) {
    return new ClusterError('no-responders', `${subject}: nobody has subscribed to it`, { details: report });
  }
  if (first === undefined) {
    const context = { details: report, ran: confirmed.length > 0 };
    return new ClusterError('unavailable', `${subject}: a group has no member that can be reached`, context);
  }
  const reasons = missing.slice(0, namedNodesMax).map(({ node, why }) => `on ${node}, ${failures[why][1]}`);
  // Other subscriptions may have handled the event.
  return new ClusterError(failures[first.why][0], `${subject}: ${reasons.join('; ')}`, { details: report, ran: true });
}

/** Converts the error of a codec to the field `unsendable` of a report. */
export function toUnsendable(error: unknown): ConfirmReport['unsendable'] {
  const { code, message } = ClusterError.from(error, 'invalid-value');
  return { code, message: withoutCode(message) };
}

/** For `catch` after `publishConfirmed`: returns the report of an unconfirmed event, and rethrows any other error. */
export function recoverReport(error: unknown): ConfirmReport {
  const details = error instanceof ClusterError ? error.details : undefined;
  if (isReport(details)) return details;
  throw error;
}

function isReport(value: unknown): value is ConfirmReport {
  return Array.isArray(readField(value, 'missing')) && Array.isArray(readField(value, 'confirmed'));
}
