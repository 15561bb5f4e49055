import { AbortListener } from '../../../core/abort-listener.js';
import { after, type Clock } from '../../../core/clock.js';
import { ClusterError, type ErrorCode } from '../../../core/errors.js';
import type { Unlisten } from '../../../core/listeners.js';

/** The pause before a failed call is repeated. */
export const retryMs = 200;

const outageCodes = new Set<ErrorCode>(['unavailable', 'quorum-lost', 'link-lost', 'deadline-exceeded', 'overloaded']);

/** Says whether the same call may succeed later. */
export function isOutage(error: unknown): boolean {
  return outageCodes.has(ClusterError.from(error, 'internal').code);
}

/** Calls the listener when the signal is aborted; at once if it is aborted already. */
export function onAbort(signal: AbortSignal, listener: (reason: ClusterError) => void): Unlisten {
  const own = new AbortListener(signal);
  own.start((reason) => listener(ClusterError.from(reason, 'cancelled')));
  return () => own.stop();
}

/** Settles like the promise, or rejects as soon as the signal is aborted. */
export function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    promise.finally(onAbort(signal, reject)).then(resolve, reject);
  });
}

/** Resolves after a time. */
export function pause(clock: Clock, durationMs: number): Promise<void> {
  return new Promise((resolve) => {
    clock.setTimer(after(clock.now(), durationMs), resolve);
  });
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
    await unlessAborted(pause(clock, retryMs), signal);
  }
}
