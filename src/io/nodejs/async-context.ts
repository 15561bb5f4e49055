import { AsyncResource, executionAsyncId, executionAsyncResource } from 'node:async_hooks';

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

/**
 * Captures the contexts of work that waits in one queue. Before Node.js 24 each capture calls the hooks of every AsyncLocalStorage, which makes a
 * waiting event cost a third more. So a long burst from one callback gets copies of its stores. A storage that is first used in the middle of
 * such a burst has no store in the rest of it.
 */
export class BurstContexts {
  #asyncId = -1;
  #count = 0;
  /** The resource of the burst, and its properties that hold stores. */
  #source: Resource | undefined;
  #keys: readonly symbol[] = [];

  capture(): AsyncContext {
    const source = this.#source;
    if (source !== undefined && source === executionAsyncResource()) return copyStores(source, this.#keys);
    const asyncId = executionAsyncId();
    this.#count = asyncId === this.#asyncId ? this.#count + 1 : 1;
    this.#asyncId = asyncId;
    const context = captureContext();
    if (this.#count === burstMin) this.#beginBurst(context);
    return context;
  }

  /** Without such properties, as in Node.js 24, a capture calls no hook and is cheap. */
  #beginBurst(captured: AsyncContext): void {
    this.#keys = Object.getOwnPropertySymbols(captured).filter(({ description }) => description === 'kResourceStore');
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Any object can be read by a symbol.
    this.#source = this.#keys.length === 0 ? undefined : (executionAsyncResource() as Resource);
  }
}

/** Finding the properties costs as much as some captures. */
const burstMin = 16;

type Resource = Record<symbol, unknown>;

function copyStores(source: Resource, keys: readonly symbol[]): AsyncContext {
  const context = createEmptyContext() as AsyncContext & Resource;
  for (const key of keys) if (source[key] !== undefined) context[key] = source[key];
  return context;
}
