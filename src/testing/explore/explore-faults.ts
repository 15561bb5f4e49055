import { choice, converted, count, duration, list, text } from '../../config/kinds.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { pickRandom, SeededRandom } from '../../base/random.ts';
import { methodOptions, signal as anySignal } from '../../config/method-options.ts';
import type { Given } from '../../config/field.ts';
import { loadFeatures } from '../../host/feature.ts';
import { features } from '../../node/features.ts';
import { hasFakeTimers } from '../real-sandbox.ts';
import { drawSteps, type FaultKind, faultKinds, type Plan, formatPlan, shrinkPlan, parsePlan } from './plan.ts';
import { type Failure, ProgramRun, type RunResult, type RunSettings } from './program-run.ts';
import type { ProgramTest, SimWorld } from './program-test.ts';
import { formatStory } from './story.ts';
import { rsocketLogins } from '../../node/logins/rsocket-feature.ts';

/** Options of `exploreFaults`. */
export interface ExploreOptions extends Given<typeof exploreOptions> {}

/** The statistics of a search that found no failure. */
export interface Explored {
  /** The number of runs. */
  readonly runs: number;
  /** The number of faults in the plans of all runs. */
  readonly faults: number;
  /** The number of steps in all runs that ended without an error. */
  readonly stepsDone: number;
  /** A hash over the times of all events. The same program and options give the same one. */
  readonly fingerprint: number;
}

const exploreOptions = methodOptions({
  /** The number of runs with faults. One run without faults comes before them. */
  seeds: count({ defaultValue: 50, min: 0 }),
  /** The seed of the first run with faults. Another value tries other runs. */
  firstSeed: count({ defaultValue: 1 }),
  /** The steps of the workload in each run, up to 1000. */
  steps: count({ defaultValue: 8, max: 1000 }),
  /** The kinds of faults to try. @defaultValue all */
  faults: list(choice(faultKinds)),
  /** The simulated time between the last step or fault and the check `atEnd`. Quiet time is skipped, so it can be days. */
  settleMs: duration({ defaultValue: '1m' }),
  /** The replay string that a failure has printed. Only that run is executed. */
  replay: converted(text(), parsePlan),
  /**
   * Aborts the search, which then rejects with the signal's reason. Vitest and `node:test` give each test a signal that
   * is aborted at its timeout.
   */
  signal: anySignal(),
});

/**
 * Runs a program on a simulated cluster with many seeds and injected faults, and rejects at the first run in which a
 * check fails. The error has a timeline of that run, shrunk to the steps and faults that cause the failure, and the
 * `replay` option that reproduces it.
 *
 * `createTest` is called for each run, and must create all state of the test from scratch. During a run, timers,
 * `Date`, `performance.now`, `Math.random` and `randomUUID` follow the simulation, and real I/O is a failure.
 */
export async function exploreFaults(
  createTest: (world: SimWorld) => ProgramTest,
  options: ExploreOptions = {},
): Promise<Explored> {
  const {
    seeds,
    firstSeed,
    steps,
    faults = faultKinds,
    settleMs,
    replay,
    signal,
  } = exploreOptions.read('exploreFaults', options);
  if (typeof createTest !== 'function') {
    throw new ClusterError(
      'invalid-options',
      'give a function that returns the test, because each run needs new state',
    );
  }
  if (hasFakeTimers()) {
    throw new ClusterError(
      'invalid-options',
      'a simulation has its own timers: end the fake timers of the test runner first, as by useRealTimers()',
    );
  }
  const settings = { createTest, settleMs, signal };
  const explored = { runs: 0, faults: 0, stepsDone: 0, fingerprint: 0 };
  const run = async (plan: Plan, faultKindsToDraw: readonly FaultKind[]): Promise<RunResult> => {
    const result = await new ProgramRun(plan, {
      ...settings,
      faultKindsToDraw,
      recordsStory: replay !== undefined,
    }).run();
    if (result.failure !== undefined) throw await explain(result, result.failure, settings, replay !== undefined);
    explored.runs += 1;
    explored.faults += result.plan.faults.length;
    explored.stepsDone += result.stepsDone;
    explored.fingerprint = (Math.imul(explored.fingerprint, 31) + result.fingerprint) >>> 0;
    return result;
  };
  await loadFeatures([...features, rsocketLogins]);
  // A plan is the seed, steps and faults of one run. The first run has no faults, unless it is a replay.
  const first = await run(replay ?? { seed: 0, steps: drawSteps(new SeededRandom(0), steps), faults: [] }, []);
  if (replay !== undefined) return explored;
  assertSomeStepDone(first);
  for (let seed = firstSeed; seed < firstSeed + seeds; seed += 1) {
    const random = new SeededRandom(seed).fork('plan');
    // Each seed uses only some kinds, because one kind of fault can mask a bug that another would expose.
    const faultKindsToDraw = faults.length === 0 ? [] : Array.from({ length: 3 }, () => pickRandom(random, faults));
    await run({ seed, steps: drawSteps(random, steps), faults: [] }, faultKindsToDraw);
  }
  return explored;
}

/**
 * Throws if every step of the run without faults has failed. Steps may fail during faults, so a program that never
 * works would otherwise pass most checks.
 */
function assertSomeStepDone({ stepsDone, stepErrors }: RunResult): void {
  const [cause] = stepErrors;
  if (stepsDone === 0 && stepErrors.length > 0) {
    throw new Error(`Every step fails even without a fault: ${errorText(cause)}`, { cause });
  }
}

/**
 * Shrinks the plan of a failed run to the steps and faults that matter, runs it again while recording its story (the
 * timeline for the report), and returns the error to throw.
 */
async function explain(
  failedRun: RunResult,
  failure: Failure,
  settings: RunSettings,
  isReplay: boolean,
): Promise<unknown> {
  // A final failure does not depend on the plan, so there is nothing to shrink.
  if (failure.isIndependentOfPlan === true) return failure.error;
  const runAgain = (plan: Plan, recordsStory = false): Promise<RunResult> =>
    new ProgramRun(plan, { ...settings, recordsStory }).run();
  const stillFails = async (plan: Plan): Promise<boolean> => (await runAgain(plan)).failure?.what === failure.what;
  const recorded = isReplay
    ? failedRun
    : await runAgain(await shrinkPlan(failedRun.plan, failedRun.names, stillFails), true);
  const { plan, story } = recorded;
  if (recorded.failure?.what !== failure.what) {
    const reason =
      'Look for state that outlives a run, such as a variable of a module, and for other sources of time or random numbers';
    const title = `With seed ${plan.seed}, ${failure.what}: ${errorText(failure.error)}`;
    return new Error(`${title}\n\nThe same run does not fail again. ${reason}.`, { cause: failure.error });
  }
  const size = `${formatCount(plan.steps.length, 'step')} and ${formatCount(plan.faults.length, 'fault')}`;
  const parts = [
    `With ${size}, ${failure.what}: ${errorText(recorded.failure.error).trim()}`,
    formatStory(story),
    `To repeat this run, add the option\n  replay: '${formatPlan(plan)}'`,
  ];
  return new Error(parts.join('\n\n'), { cause: recorded.failure.error });
}

function formatCount(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? '' : 's'}`;
}
