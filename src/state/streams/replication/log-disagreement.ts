import { ClusterError } from '../../../base/errors.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import { isTransient } from '../../../base/failures.ts';
import { isStartWait } from '../../../base/time/start-grace.ts';
import type { ReplicationParts } from './replication-context.ts';

/**
 * Logs why a stream has no leader, unless the previous call logged the same reason. Returns the `lastReason` for the
 * next call.
 */
export function logDisagreement(stream: string, error: unknown, lastReason: string, parts: ReplicationParts): string {
  const { clock, logger, startedAtMs } = parts;
  // Waiting for other nodes is normal shortly after this node's start, and needs no warning.
  const level = isStartWait(error, clock.now() - startedAtMs) ? 'debug' : 'warn';
  const reason = `${level} ${ClusterError.from(error, 'internal').code}`;
  const message = 'the nodes of a replicated stream have not agreed on its leader yet';
  const fields = expectedAtStop({ stream, error }, level === 'warn' && isTransient(error));
  if (reason !== lastReason) logger[level](message, fields);
  return reason;
}
