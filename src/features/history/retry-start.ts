import { CancelSource } from '../../base/cancel.ts';
import { errorText, readField, withoutCode } from '../../base/errors.ts';
import { isTransient } from '../../base/failures.ts';
import type { Backoff } from '../../base/time/backoff.ts';
import { retryWhile } from '../../base/time/retry.ts';
import { healthOf } from '../../host/node-health.ts';
import type { HostNode } from '../../host/host-node.ts';

/** Handle of a start that is retried until it succeeds. */
export interface RetriedStart {
  /** Resolves when the first attempt has succeeded or failed. */
  readonly firstTry: Promise<unknown>;
  /** Stops retrying. Resolves when no attempt is running. */
  stop(): Promise<void>;
}

const backoff: Backoff = { backoffMs: 100, backoffMaxMs: 5000 };
/** Number of attempts whose transient errors raise no warning, because they usually just wait for other nodes. */
const quietAttempts = 7;

/**
 * Starts the history that the node option `history` defines, and retries until it runs. Other histories are defined by
 * configuration documents, and the resources feature, which applies the documents, retries those. Nothing else would
 * retry this one.
 */
export function retryStart(node: HostNode, run: () => Promise<unknown>): RetriedStart {
  const { clock, logger } = node.parts;
  const stopping = new CancelSource();
  let clearWarning: (() => void) | undefined;
  let reportedMessage: string | undefined;
  const firstTry = run();
  const onRetry = (error: unknown, attempt: number): void => {
    const message = `the history does not record: ${withoutCode(errorText(error))}`;
    const isExpected = attempt <= quietAttempts && (isTransient(error) || readField(error, 'code') === 'conflict');
    if (isExpected || stopping.cancelled || message === reportedMessage) {
      logger.debug('the start of the history has failed', { tries: attempt - 1, error });
      return;
    }
    reportedMessage = message;
    logger.error(message, { error });
    clearWarning = healthOf(node).raise({ kind: 'at-risk', subject: 'history', message, remedy: 'see the log' });
  };
  const retrying = retryWhile(
    clock,
    // When `stop` is called, make no further attempt, and end the current pause early.
    {
      budget: 'history',
      pause: backoff,
      isWanted: () => !stopping.cancelled,
      wake: (done) => stopping.listen(done),
      onRetry,
    },
    (attempt) => (attempt === 1 ? firstTry : run()),
  ).then(() => clearWarning?.());
  return {
    firstTry: Promise.allSettled([firstTry]),
    stop: () => {
      stopping.cancel();
      return retrying;
    },
  };
}
