/**
 * The types and helpers that all scenarios of `npm run sim` share. A seed is the number from which a simulation draws
 * all its random choices, so it identifies one reproducible run. A search runs a scenario with many seeds.
 */
import type { Simulator } from '../../src/testing/simulator.ts';

/** The result of one seed. */
export interface SimOutcome {
  readonly ok: boolean;
  /** The violations that were found, one sentence each. Empty if `ok`. */
  readonly faults: readonly string[];
  /** A hash over all events. It is equal for two runs of the same seed, unless something is not deterministic. */
  readonly fingerprint: number;
  /** Counters of the run, by name. Zeros show what the run did not test. */
  readonly counts: Readonly<Record<string, number>>;
}

/** Nodes or machines on a simulated clock, with faults chosen by a seed, and a checker that watches them. */
export interface SimScenario {
  readonly name: string;
  readonly summary: string;
  /**
   * Cost of one seed relative to a typical scenario. A run of all scenarios divides its number of seeds by this.
   * @defaultValue 1
   */
  readonly weight?: number;
  /** Runs one seed. The same seed MUST give the same result. */
  run(seed: number): Promise<SimOutcome>;
}

/** Builds the outcome of a finished run. */
export function toOutcome(
  { fingerprint, brokenInvariant }: Simulator,
  violations: readonly string[],
  counts: SimOutcome['counts'],
): SimOutcome {
  // The run stopped at the broken invariant, so the checkers would only report unfinished work.
  if (brokenInvariant !== undefined) {
    return { ok: false, faults: [errorToViolation(brokenInvariant)], fingerprint, counts };
  }
  return { ok: violations.length === 0, faults: violations, fingerprint, counts };
}

/** Runs one seed. An exception becomes a failed outcome, so that a search reports the seed and continues. */
export async function trySeed(scenario: Pick<SimScenario, 'run'>, seed: number): Promise<SimOutcome> {
  try {
    return await scenario.run(seed);
  } catch (error) {
    return { ok: false, faults: [errorToViolation(error)], fingerprint: 0, counts: {} };
  }
}

function errorToViolation(error: unknown): string {
  return (error instanceof Error ? error.stack : undefined) ?? String(error);
}

/** Increments a counter, and creates it if necessary. */
export function addCount(counts: Record<string, number>, name: string, by = 1): void {
  counts[name] = (counts[name] ?? 0) + by;
}

const blockSeeds = 25;

/**
 * Selects the seeds for a scenario of this weight: the first `1 / weight` of each block of 25. A search therefore tries
 * the same seeds whether it runs as a whole or block by block.
 */
export function chooseSeeds(from: number, count: number, weight: number): number[] {
  const seeds: number[] = [];
  for (let start = 0; start < count; start += blockSeeds) {
    const seedsInBlock = Math.ceil(Math.min(blockSeeds, count - start) / weight);
    for (let index = 0; index < seedsInBlock; index += 1) seeds.push(from + start + index);
  }
  return seeds;
}
