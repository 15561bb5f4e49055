/**
 * Finds out whether the current code runs inside a handler of a subscription. A handler that waits for the confirmation
 * of an event in the queue of its own subscription could wait forever, because it holds the slot that the event needs.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

interface HandlerRun {
  /** The subscription, until the handler has finished. Timers that it has set keep this object longer. */
  owner: object | undefined;
  /** The handler on this node that waits for this one. */
  waiter: HandlerRun | undefined;
}

const runs = new AsyncLocalStorage<HandlerRun>();

/** Runs a handler of `owner` so that `isInsideHandlerOf` finds it. `isAwaited` means that its publisher waits for it. */
export function trackHandler(owner: object, isAwaited: boolean, handle: () => unknown): unknown {
  const run: HandlerRun = { owner, waiter: isAwaited ? runs.getStore() : undefined };
  const end = (): void => void (run.owner = run.waiter = undefined);
  let result: unknown;
  try {
    result = runs.run(run, handle);
    return result;
  } finally {
    if (result instanceof Promise) result.then(end, end);
    else end();
  }
}

/** Whether the current code belongs to a running handler of `owner`, or to a handler for which one waits. */
export function isInsideHandlerOf(owner: object): boolean {
  for (let run = runs.getStore(); run !== undefined; run = run.waiter) if (run.owner === owner) return true;
  return false;
}
