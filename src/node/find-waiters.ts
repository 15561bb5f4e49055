import { readCallSites } from '../io/nodejs/read-call-sites.ts';

/**
 * Returns a promise that settles like `work`, and calls `onFound` with the names of the async functions that await it,
 * directly or indirectly. A stopping node uses this to detect a handler that awaits `stop()`, and must therefore not be
 * waited for.
 *
 * This uses async stack traces, which V8 builds by following who awaits the promise of the running callback. Unlike an
 * AsyncLocalStorage, it therefore costs handlers nothing. The search ends at a promise with two waiters, and at an
 * Observable.
 */
export function findWaiters(work: Promise<void>, onFound: (names: readonly string[]) => void): Promise<void> {
  // Skip a microtask, because an async function that returns the promise starts awaiting it one microtask later.
  return Promise.resolve()
    .then(() => undefined)
    .then(() => {
      onFound(readAsyncFrames());
      return work;
    });
}

const framesMax = 200;

function readAsyncFrames(): readonly string[] {
  return readCallSites(framesMax)
    .filter((site) => site.isAsync())
    .map((site) => site.getFunctionName() ?? '');
}
