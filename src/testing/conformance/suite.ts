/** The part of a test runner that the suites use. The functions of mocha, vitest, jest and node:test are compatible. */
export interface TestRunner {
  describe(name: string, body: () => void): void;
  it(name: string, body: () => Promise<void>): void;
}

/**
 * Declares a suite with one test per entry of `cases`, whose keys are the titles. `run` sets up a case and calls it.
 */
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

/** Runs `use`, and then stops the fixture, even if the test fails. */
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

/** How a suite waits: by polling in real time, or by advancing simulated time. */
export interface Waiter {
  /** Resolves when the condition is true. Rejects after a timeout that no correct implementation reaches. */
  until(condition: () => boolean): Promise<void>;
  /** Advances time until the promise settles, and settles in the same way. */
  settle<T>(promise: Promise<T>): Promise<T>;
  /** Lets a short time pass, long enough for an unwanted event to happen. */
  rest(): Promise<void>;
}
