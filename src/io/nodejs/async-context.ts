import { AsyncResource, executionAsyncId } from 'node:async_hooks';

/** The stores of all `AsyncLocalStorage`s at one moment. */
export type AsyncContext = Pick<AsyncResource, 'runInAsyncScope'>;

/** Keeps the current context for work that somebody else will start. Much cheaper than `AsyncLocalStorage.snapshot`. */
export function captureContext(): AsyncContext {
  // With a number in place of the options, this takes half the time.
  return new AsyncResource('scalebus', executionAsyncId());
}

/** The context in which this module was loaded. No node runs then, so it belongs to no call. */
const outside = captureContext();

/**
 * Before Node.js 24, `enterWith` writes its store into the running resource. An object that inherits from `outside` keeps such a store to itself,
 * as a new resource does, but calls no asynchronous hook.
 */
class DerivedContext {
  declare readonly runInAsyncScope: AsyncContext['runInAsyncScope'];
}
Object.setPrototypeOf(DerivedContext.prototype, outside);

/** False in a runtime whose resources have private fields, which no object inherits. */
function canDerive(): boolean {
  try {
    return new DerivedContext().runInAsyncScope(() => true);
  } catch {
    return false;
  }
}

const isDerivable = canDerive();

/** A new context that belongs to no request. It is cheap enough for each call and event from a link. */
export function createEmptyContext(): AsyncContext {
  return isDerivable ? new DerivedContext() : outside.runInAsyncScope(captureContext);
}

/** Runs work that belongs to no request. Each run has a context of its own, so that `enterWith` cannot reach the next. */
export function runOutside<T>(work: () => T): T {
  return createEmptyContext().runInAsyncScope(work);
}
