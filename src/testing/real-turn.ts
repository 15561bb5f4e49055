/**
 * The two ways in which the simulator yields to the real Node.js event loop between simulated events, so that the
 * promise callbacks of the code under test can run.
 */

/* oxlint-disable no-restricted-globals, no-restricted-properties -- the one place that lets real promises run between simulated events */

const settled = Promise.resolve();

/**
 * Calls `next` once the microtask queue is empty, by requesting a `nextTick` from within a microtask. This costs a
 * third of `setImmediate`, and no real event can come in between, so runs stay deterministic.
 */
export function afterPromises(next: () => void): void {
  // `queueMicrotask` would also work, but creates an `AsyncResource` for each call.
  void settled.then(() => process.nextTick(next));
}

/** Calls `next` after a turn of the real event loop, so that signals and the timeout of the test runner work. */
export function afterRealTurn(next: () => void): void {
  setImmediate(next);
}
