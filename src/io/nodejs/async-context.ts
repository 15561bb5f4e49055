/**
 * Controls which `AsyncLocalStorage` stores a callback sees. Node.js passes them on from the code that created a timer
 * or socket. A node shares its timers and connections among many requests, so the context of the first request would
 * otherwise leak into all later ones.
 */
import { AsyncResource, executionAsyncId } from 'node:async_hooks';

/** A snapshot of the stores of all `AsyncLocalStorage` instances. */
export type AsyncContext = Pick<AsyncResource, 'runInAsyncScope'>;

/**
 * Captures the current context for work that other code will start later. Much cheaper than
 * `AsyncLocalStorage.snapshot`.
 */
export function captureContext(): AsyncContext {
  // Passing the trigger id instead of an options object halves the cost.
  return new AsyncResource('scalebus', executionAsyncId());
}

/** The context in which this module was loaded. No node was running yet, so it belongs to no request. */
const rootContext = captureContext();

/**
 * A substitute for a new `AsyncResource`, at a quarter of its cost. By default, `rootContext` itself would do. But in a
 * process with the flag `--no-async-context-frame`, `enterWith` writes its store into the running resource, where the
 * next request would find it. An object that inherits from `rootContext` isolates such a store as a new resource would,
 * but triggers no async hooks.
 */
class DerivedContext {
  declare readonly runInAsyncScope: AsyncContext['runInAsyncScope'];
}
Object.setPrototypeOf(DerivedContext.prototype, rootContext);

/**
 * Whether `DerivedContext` works. It does not if the runtime's `AsyncResource` has private fields, which are not
 * inherited.
 */
function canDerive(): boolean {
  try {
    return new DerivedContext().runInAsyncScope(() => true);
  } catch {
    return false;
  }
}

const isDerivable = canDerive();

/**
 * Creates a context that belongs to no request. It is cheap enough to use for each call and event that arrives from
 * another node.
 */
export function createEmptyContext(): AsyncContext {
  return isDerivable ? new DerivedContext() : rootContext.runInAsyncScope(captureContext);
}

/**
 * Runs work that belongs to no request. Each run gets its own context, so that `enterWith` cannot leak into the next
 * run.
 */
export function runOutside<T>(work: () => T): T {
  return createEmptyContext().runInAsyncScope(work);
}
