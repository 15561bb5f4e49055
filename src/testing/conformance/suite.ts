/** What a suite needs from a test runner. The functions of mocha, vitest, jest and node:test fit. */
export interface TestRunner {
  describe(name: string, body: () => void): void;
  it(name: string, body: () => Promise<void>): void;
}

/** Declares a suite with one test for each of the cases, which are named by their titles. `run` gives a case what it needs. */
export function describeCases<Case>(
  runner: TestRunner,
  name: string,
  cases: Readonly<Record<string, Case>>,
  run: (check: Case, title: string) => Promise<void> | void,
): void {
  runner.describe(name, () => {
    for (const [title, check] of Object.entries(cases)) runner.it(title, async () => run(check, title));
  });
}

/** Uses a fixture and stops it, also if the test fails. */
export async function useFixture<Fixture extends { stop(): Promise<void> }>(
  fixture: Fixture,
  use: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  try {
    await use(fixture);
  } finally {
    await fixture.stop();
  }
}

/** How a suite waits: in real time by checking again, in a simulation by letting simulated time pass. */
export interface Waiter {
  /** Resolves when the condition is true. Rejects after a time that no correct implementation needs. */
  until(condition: () => boolean): Promise<void>;
  /** Settles like the promise, and lets time pass for it. */
  settle<T>(promise: Promise<T>): Promise<T>;
  /** Lets a short time pass, long enough for an unwanted event to happen. */
  rest(): Promise<void>;
}

/** Creates a `Waiter` for simulated time. */
export function simulatedWaiter(simulator: SimulatedTime, patienceMs = 60_000): Waiter {
  return {
    until: async (condition) => {
      if (await simulator.runUntil(condition, patienceMs)) return;
      throw new Error(`not within ${patienceMs} simulated ms: ${String(condition)}`);
    },
    settle: (promise) => simulator.settle(promise, patienceMs),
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
