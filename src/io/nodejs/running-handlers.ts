/**
 * Finds out whether the current code runs inside a handler of a subscription. A handler that waits for the confirmation
 * of an event in the queue of its own subscription could wait forever, because it holds the slot that the event needs.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

/** One call of a handler. */
export interface HandlerRun {
  /** The subscription, until the handler has finished. Timers that it has set keep this object longer. */
  owner: object | undefined;
  /** The handler on this node that has published the event, until this one has finished. */
  outer: HandlerRun | undefined;
  /** True if `outer` waits for this handler. */
  readonly isAwaited: boolean;
}

const runs = new AsyncLocalStorage<HandlerRun | undefined>();

/**
 * Marks the code from here to `leaveHandler`, and all that it starts, as a handler of `owner`. `isAwaited` means that its
 * publisher waits for it. Unlike `AsyncLocalStorage.run`, this adds no frames to the stack of the handler's errors, by
 * which the log recognizes a repeated error.
 */
export function enterHandler(owner: object, isAwaited: boolean): HandlerRun {
  const outer = runs.getStore();
  const run: HandlerRun = { owner, outer, isAwaited };
  runs.enterWith(run);
  return run;
}

/** Call this as soon as the handler has returned or thrown. */
export function leaveHandler(run: HandlerRun): void {
  runs.enterWith(run.outer);
}

/** Call this when the handler has finished, which for an asynchronous one is when its promise has settled. */
export function endHandler(run: HandlerRun | undefined): void {
  if (run !== undefined) run.owner = run.outer = undefined;
}

/** Whether the current code belongs to a running handler of `owner`, or to a handler for which one waits. */
export function isInsideHandlerOf(owner: object): boolean {
  for (let run = runs.getStore(); run !== undefined; run = run.isAwaited ? run.outer : undefined) {
    if (run.owner === owner) return true;
  }
  return false;
}
