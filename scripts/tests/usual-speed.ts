/** A plugin of Mocha. It lets each test run at the speed that a program would have, whatever Mocha and earlier tests have turned on. */
import { AsyncLocalStorage, executionAsyncResource } from 'node:async_hooks';

// Mocha asks for stacks without a limit. A simulation makes many errors, and each frame costs time. This is the limit of Node.js.
Error.stackTraceLimit = 10;

// V8 forgets the shape of the objects of `nextTick` when it collects garbage while none exists. From then on a tick takes several times as
// long, and the simulator uses one for each event. So one of them is kept.
process.nextTick(() => Reflect.set(globalThis, Symbol('kept tick'), executionAsyncResource()));

const usedStorages = new Set<AsyncLocalStorage<unknown>>();
const { prototype } = AsyncLocalStorage;
const run: typeof prototype.run = Reflect.get(prototype, 'run');
prototype.run = function runAndNote<Result, Args extends unknown[]>(
  this: AsyncLocalStorage<unknown>,
  store: unknown,
  work: (...args: Args) => Result,
  ...args: Args
): Result {
  usedStorages.add(this);
  return Reflect.apply(run, this, [store, work, ...args]) as Result;
};

/**
 * On Node 20 a storage slows down every promise of the process until it is disabled. A node does that when it stops, but simulated nodes
 * are left behind without a stop. The next use enables a storage again.
 */
export const mochaHooks: Mocha.RootHookObject = {
  afterEach() {
    for (const storage of usedStorages) storage.disable();
    usedStorages.clear();
  },
};
