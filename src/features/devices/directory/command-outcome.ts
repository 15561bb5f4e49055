/**
 * Converts between errors and the outcomes of device commands. Inside the directory a failure is a value with a
 * `reason`, so that it can be stored and sent between nodes. The reason also shows whether the command may have reached
 * the device, which decides whether it can be queued or tried elsewhere.
 */
import {
  ClusterError,
  type ErrorCode,
  mayHaveRun,
  markAsNotRun,
  readField,
  withoutCode,
} from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { DeviceCommandFailure, DeviceCommandOutcome, DeviceCommandResult } from '../api.ts';

export function failure(reason: DeviceCommandFailure, message: string): DeviceCommandOutcome & { status: 'failed' } {
  return { status: 'failed', reason, message };
}

const reasons: Partial<Record<ErrorCode, DeviceCommandFailure>> = {
  remote: 'refused',
  rejected: 'refused',
  'deadline-exceeded': 'no-answer',
  cancelled: 'no-answer',
  unavailable: 'unreachable',
  unauthorized: 'unreachable',
  'not-executed': 'unreachable',
  'no-responders': 'offline',
  overloaded: 'overloaded',
  'invalid-value': 'invalid',
  'invalid-topic': 'invalid',
  'too-large': 'invalid',
};

/** Converts an error of a gateway to the outcome of its command. */
export function gatewayErrorToOutcome(error: unknown): DeviceCommandOutcome {
  const { code, message, details } = ClusterError.from(error, 'internal');
  const outcome = failure(reasons[code] ?? 'unknown-answer', withoutCode(message));
  return code === 'remote' ? { ...outcome, output: details } : outcome;
}

/** Converts the error of a call to another node to the outcome of its command. */
export function callErrorToOutcome(cause: unknown): DeviceCommandOutcome {
  const error = ClusterError.from(cause, 'internal');
  const reason = error.code === 'overloaded' ? 'overloaded' : 'unreachable';
  return failure(mayHaveRun(error) ? 'unknown-answer' : reason, withoutCode(error.message));
}

const unsent: ReadonlySet<DeviceCommandFailure> = new Set(['offline', 'silent', 'unreachable', 'overloaded']);

/** Checks whether a command was not sent, and might be sent later. */
export function canBeQueued(outcome: DeviceCommandOutcome): boolean {
  return outcome.status === 'failed' && unsent.has(outcome.reason);
}

/** Checks whether a command was not sent, and another node might send it. */
export function isUnreachable(outcome: DeviceCommandOutcome): boolean {
  return outcome.status === 'failed' && outcome.reason === 'unreachable';
}

const codes: Record<DeviceCommandFailure, ErrorCode> = {
  offline: 'no-responders',
  silent: 'no-responders',
  refused: 'remote',
  'no-answer': 'deadline-exceeded',
  'unknown-answer': 'link-lost',
  unreachable: 'unavailable',
  invalid: 'invalid-value',
  overloaded: 'overloaded',
  expired: 'no-responders',
  replaced: 'conflict',
  cancelled: 'cancelled',
};

/** Returns a successful outcome, and throws the error of a failed one. */
export function outcomeToResult(outcome: DeviceCommandOutcome): DeviceCommandResult {
  if (outcome.status !== 'failed') return outcome;
  throw failureToError(outcome);
}

/** Creates the error that the caller of a failed command gets. */
export function failureToError({ reason, message, output }: DeviceCommandOutcome & { status: 'failed' }): ClusterError {
  const details = withoutUndefined({ reason, output });
  return new ClusterError(
    codes[reason],
    `${reason}: ${message}`,
    neverSent.has(reason) ? { details, ran: false } : { details },
  );
}

const neverSent: ReadonlySet<unknown> = new Set<DeviceCommandFailure>([
  ...unsent,
  'invalid',
  'expired',
  'replaced',
  'cancelled',
]);

/**
 * Corrects the `ran` flag of a command's error. RPC sets it once the handler was entered, but for a command it must say
 * whether it was sent to the device.
 */
export function markUnsent<Result>(calling: Promise<Result>): Promise<Result> {
  return calling.catch((error: unknown) => {
    throw error instanceof ClusterError && neverSent.has(readField(error.details, 'reason'))
      ? markAsNotRun(error)
      : error;
  });
}
