/** Decides which failures a step retries if its rule has no `retry`: those after which a repeat does no harm. */
import { type ClusterError, readField } from '../../../base/errors.ts';
import { classifyFailure } from '../../../base/failures.ts';
import type { RuleStep } from '../api.ts';
import type { IsRepeatable } from '../flow/flow-plan.ts';
import { call } from '../steps/call.ts';
import { http } from '../steps/http.ts';
import { bridge, stream } from '../steps/queues.ts';
import { set } from '../steps/set.ts';
import { isFinal, isQueued } from '../steps/step-parts.ts';

/** The statuses with which a server, or a proxy before it, says that it takes no request at all. */
const outageStatuses: ReadonlySet<unknown> = new Set([429, 502, 503]);

/**
 * Returns `undefined` for a step that is tried once. A late command can do harm, `notify` has its own queue, and
 * nothing is known about the effects of a custom step.
 */
export function findRepeatable(step: RuleStep): IsRepeatable | undefined {
  // Every request has an idempotency key.
  if (step === http) return isTemporary;
  return step === call || step === set || step === stream || step === bridge ? hasNotRun : undefined;
}

/** True if the target would have failed any message. After a timeout or a 500, the message may be the cause. */
export function isOutage(error: ClusterError): boolean {
  const status = readField(error.details, 'status');
  return status === undefined ? error.code !== 'deadline-exceeded' : outageStatuses.has(status);
}

function isTemporary(error: ClusterError): boolean {
  return !isFinal(error);
}

function hasNotRun(error: ClusterError): boolean {
  return classifyFailure(error) === 'not-executed' && !isQueued(error);
}
