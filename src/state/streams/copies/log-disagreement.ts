import { ClusterError } from '../../../base/errors.js';
import { isStartWait } from '../../../base/time/start-grace.js';
import type { CopyParts } from './copy-context.js';

/**
 * Logs why a stream has no leader, unless the previous call logged the same reason. Returns the `lastFault` for the
 * next call.
 */
export function logDisagreement(stream: string, error: unknown, lastFault: string, parts: CopyParts): string {
  const { clock, logger, startedAtMs } = parts;
  const level = isStartWait(error, clock.now() - startedAtMs) ? 'debug' : 'warn';
  const fault = `${level} ${ClusterError.from(error, 'internal').code}`;
  const text = 'the nodes of a replicated stream have not agreed on its leader yet';
  if (fault !== lastFault) logger[level](text, { stream, error });
  return fault;
}
