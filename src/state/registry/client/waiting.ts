import { unlessAborted } from '../../../core/abort-listener.js';
import type { Clock } from '../../../core/clock.js';
import { ClusterError, type ErrorCode } from '../../../core/errors.js';
import { sleep } from '../../../core/time/waiting.js';

/** The pause before a failed call is repeated. */
export const retryMs = 200;

const outageCodes = new Set<ErrorCode>(['unavailable', 'quorum-lost', 'link-lost', 'deadline-exceeded', 'overloaded']);

/** Says whether the same call may succeed later. */
export function isOutage(error: unknown): boolean {
  return outageCodes.has(ClusterError.from(error, 'internal').code);
}

/** Repeats a call during an outage, until the signal is aborted. */
export async function repeat<T>(clock: Clock, signal: AbortSignal, call: () => Promise<T>): Promise<T> {
  for (;;) {
    signal.throwIfAborted();
    try {
      return await call();
    } catch (error) {
      if (signal.aborted || !isOutage(error)) throw error;
    }
    await unlessAborted(sleep(clock, retryMs), signal);
  }
}
