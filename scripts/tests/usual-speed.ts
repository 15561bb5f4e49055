/** A plugin of Mocha. It lets each test run at the speed that a program would have, whatever Mocha has turned on. */
import { executionAsyncResource } from 'node:async_hooks';

// Mocha asks for stacks without a limit. A simulation makes many errors, and each frame costs time. This is the limit of Node.js.
Error.stackTraceLimit = 10;

// V8 forgets the shape of the objects of `nextTick` when it collects garbage while none exists. From then on a tick takes several times as
// long, and the simulator uses one for each event. So one of them is kept.
process.nextTick(() => Reflect.set(globalThis, Symbol('kept tick'), executionAsyncResource()));
