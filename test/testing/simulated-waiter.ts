import type { Waiter } from '../../src/testing/conformance/suite.ts';

/** Creates a `Waiter` for simulated time. */
export function simulatedWaiter(simulator: SimulatedTime, timeoutMs = 60_000): Waiter {
  return {
    until: async (condition) => {
      if (await simulator.runUntil(condition, timeoutMs)) return;
      throw new Error(`not within ${timeoutMs} simulated ms: ${String(condition)}`);
    },
    settle: (promise) => simulator.settle(promise, timeoutMs),
    rest: async () => {
      await simulator.runUntil(() => false, 100);
    },
  };
}

/** The part of `Simulator` that `simulatedWaiter` uses. */
export interface SimulatedTime {
  runUntil(condition: () => boolean, maxMs: number): Promise<boolean>;
  settle<T>(promise: Promise<T>, maxMs: number): Promise<T>;
}
