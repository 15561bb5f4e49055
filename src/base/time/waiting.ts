import { after, type Clock } from '../clock.ts';
import { ClusterError } from '../errors.ts';
import type { Unlisten } from '../listeners.ts';

/** Subscribes to an event. It may call the listener synchronously, and may return a function that unsubscribes. */
export type Listen = (listener: () => void) => Unlisten | void;

export function sleep(clock: Clock, durationMs: number): Promise<void> {
  return new Promise((resolve) => void clock.setTimer(after(clock.now(), durationMs), resolve));
}

/** Resolves after the other events of this turn of the event loop. */
export function nextTurn(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.afterTurn(resolve));
}

/**
 * Settles like `work`, or rejects after the timeout, without cancelling the work. `timeoutError` is a function that
 * creates the timeout error, or the start of the message of a `deadline-exceeded` error.
 */
export function within<Value>(
  clock: Clock,
  timeoutMs: number,
  work: Promise<Value>,
  timeoutError: string | (() => Error) = 'no answer',
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const cancel = clock.setTimer(after(clock.now(), timeoutMs), () =>
      reject(
        typeof timeoutError === 'string'
          ? new ClusterError('deadline-exceeded', `${timeoutError} within ${timeoutMs} ms`)
          : timeoutError(),
      ),
    );
    work.then(cancel, cancel);
    work.then(resolve, reject);
  });
}

/**
 * Resolves with true if `work` succeeds in time, and with false after the timeout, without cancelling the work. Rejects
 * if the work fails in time.
 */
export function endsInTime(clock: Clock, timeoutMs: number, work: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const cancel = clock.setTimer(after(clock.now(), timeoutMs), () => resolve(false));
    work.then(cancel, cancel);
    work.then(() => resolve(true), reject);
  });
}

/**
 * Resolves with true at the first event of any source, or with false after the timeout. It then removes its timer and
 * all its listeners.
 */
export function waitFor(clock: Clock, timeoutMs: number, ...sources: readonly Listen[]): Promise<boolean> {
  return new Promise((resolve) => {
    const cleanups: Unlisten[] = [];
    let isSettled = false;
    const finish = (hasHappened: boolean): void => {
      isSettled = true;
      for (const cleanup of cleanups.splice(0)) cleanup();
      resolve(hasHappened);
    };
    const addCleanup = (unlisten: Unlisten | void): void => {
      if (isSettled) unlisten?.();
      else if (unlisten !== undefined) cleanups.push(unlisten);
    };
    addCleanup(clock.setTimer(after(clock.now(), timeoutMs), () => finish(false)));
    for (const listen of sources) addCleanup(listen(() => finish(true)));
  });
}

/**
 * Tests a condition now and at each event of the sources. Resolves with true when it holds, or with false after the
 * timeout.
 */
export function waitUntil(
  clock: Clock,
  timeoutMs: number,
  condition: () => boolean,
  ...sources: readonly Listen[]
): Promise<boolean> {
  if (condition()) return Promise.resolve(true);
  const filter = (listen: Listen): Listen => {
    return (done) => listen(() => (condition() ? done() : undefined));
  };
  return waitFor(clock, timeoutMs, ...sources.map(filter));
}
