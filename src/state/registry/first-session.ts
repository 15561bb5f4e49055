import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { retryWhile } from '../../base/time/retry.ts';
import type { Registry } from './api.ts';
import type { ResolvedRegistryOptions } from './options.ts';

const retryMs = 250;

/**
 * Waits for the node's first registry session at startup. The option `onUnreachable` says what happens if the registry
 * cannot be reached: `continue` starts without it, `wait` retries without a limit, and `fail` throws `unavailable`
 * after `timeoutMs`. Returns early if the node is stopped.
 */
export async function awaitFirstSession(
  registry: Registry,
  { onUnreachable, timeoutMs, backend }: ResolvedRegistryOptions,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  stopRequested: CancelToken,
): Promise<void> {
  const warn = (error: unknown): void => {
    const effect = onUnreachable === 'wait' ? 'waits for it' : 'runs without it until it answers';
    if (!stopRequested.cancelled) {
      logger.warn(`the registry cannot be used, so this node ${effect}`, { why: errorText(error) });
    }
  };
  if (onUnreachable === 'continue') {
    // Warn only about an external store. It is normal that the other voters of the embedded registry start later.
    if (backend !== undefined) registry.session().catch(warn);
    return;
  }
  const deadline = clock.now() + timeoutMs;
  const onRetry = (cause: unknown, attempt: number): void => {
    if (onUnreachable === 'wait' && attempt === 1) warn(cause);
    if (onUnreachable === 'fail' && clock.now() >= deadline) {
      throw new ClusterError('unavailable', `the registry cannot be used: ${withoutCode(errorText(cause))}`, { cause });
    }
  };
  // Retries continue while `isWanted` returns true, and draw on the shared retry budget named `registry`.
  const plan = { budget: 'registry', pause: retryMs, isWanted: () => !stopRequested.cancelled, onRetry };
  await retryWhile(clock, plan, () => registry.session());
}
