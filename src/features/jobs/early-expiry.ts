import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { WindowLimit } from '../../base/time/rate-limit.ts';

const hourMs = 3_600_000;

/** Returns a function that warns, at most once an hour, that a job deletes ended runs before `keep` has passed. */
export function createExpiryWarning(job: string, { clock, logger }: { clock: Clock; logger: Logger }): () => void {
  const limit = new WindowLimit(1, hourMs);
  const message =
    'a job has too many ended runs, so the oldest are deleted early and their ids can start again: shorten keep';
  return () => (limit.take(clock.now()) ? logger.warn(message, { job }) : undefined);
}
