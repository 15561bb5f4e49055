import { CancelSource } from '../../core/cancel.js';
import { errorText, readField, withoutCode } from '../../core/errors.js';
import { type Backoff, retryDelayMs } from '../../core/time/backoff.js';
import { waitFor } from '../../core/time/waiting.js';
import { concernsOf } from '../../host/concerns.js';
import type { HostNode } from '../../host/host-node.js';

/** A start that is repeated until it works. */
export interface Trying {
  /** Resolves when the first try has ended, in either way. */
  readonly firstTry: Promise<unknown>;
  /** Resolves when no try runs. */
  stop(): Promise<void>;
}

const backoff: Backoff = { backoffMs: 100, backoffMaxMs: 5000 };
/** The first tries usually wait for other nodes, which is no fault. */
const quietTries = 6;
const waitingCodes: ReadonlySet<unknown> = new Set([
  'unavailable',
  'no-responders',
  'not-executed',
  'link-lost',
  'deadline-exceeded',
  'quorum-lost',
  'conflict',
]);

/** Starts the history of the option of a node, for which no resource does that. */
export function keepTrying(node: HostNode, run: () => Promise<unknown>): Trying {
  const { clock, logger } = node.parts;
  const end = new CancelSource();
  let clear: (() => void) | undefined;
  let reported: string | undefined;
  const tryOnce = (tries: number): Promise<boolean> =>
    run().then(
      () => true,
      (error: unknown) => {
        const message = `the history does not record: ${withoutCode(errorText(error))}`;
        const isWaiting = tries < quietTries && waitingCodes.has(readField(error, 'code'));
        if (isWaiting || end.cancelled || message === reported) {
          logger.debug('the start of the history has failed', { tries, error });
          return false;
        }
        reported = message;
        logger.error(message, { error });
        clear = concernsOf(node).raise({ kind: 'at-risk', subject: 'history', message, remedy: 'see the log' });
        return false;
      },
    );
  const firstTry = tryOnce(0);
  const repeat = async (): Promise<void> => {
    for (let tries = 1, isRunning = await firstTry; !isRunning && !end.cancelled; tries += 1) {
      const isStopped = await waitFor(clock, retryDelayMs(backoff, tries - 1), (wake) => end.listen(wake));
      if (!isStopped) isRunning = await tryOnce(tries);
    }
    clear?.();
  };
  const ended = repeat();
  return {
    firstTry,
    stop: () => {
      end.cancel();
      return ended;
    },
  };
}
