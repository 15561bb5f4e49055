import type { Simulator } from './simulator.js';

/** The result of one seed. */
export interface SimOutcome {
  readonly ok: boolean;
  /** What went wrong, one sentence each. Empty if `ok`. */
  readonly faults: readonly string[];
  /** A hash over all events. Two runs of the same seed have the same; otherwise something is not deterministic. */
  readonly fingerprint: number;
  /** How often each thing happened. Zeros show what the run did not test. */
  readonly counts: Readonly<Record<string, number>>;
}

/** Nodes or machines on a simulated clock, with faults chosen by a seed, and a checker that watches them. */
export interface SimScenario {
  readonly name: string;
  readonly summary: string;
  /** One of its seeds costs as much as this many usual ones. A run of all scenarios gives it that many times fewer. @defaultValue 1 */
  readonly weight?: number;
  /** Runs one seed. The same seed MUST give the same result. */
  run(seed: number): Promise<SimOutcome>;
}

/** The result of a run that has ended. */
export function toOutcome(
  { fingerprint, brokenInvariant }: Simulator,
  faults: readonly string[],
  counts: SimOutcome['counts'],
): SimOutcome {
  // The run has stopped there, so the checkers would only report what it left unfinished.
  if (brokenInvariant !== undefined) return { ok: false, faults: [errorToFault(brokenInvariant)], fingerprint, counts };
  return { ok: faults.length === 0, faults, fingerprint, counts };
}

/** Runs one seed. An error becomes its fault, so that a search names the seed and goes on. */
export async function trySeed(scenario: Pick<SimScenario, 'run'>, seed: number): Promise<SimOutcome> {
  try {
    return await scenario.run(seed);
  } catch (error) {
    return { ok: false, faults: [errorToFault(error)], fingerprint: 0, counts: {} };
  }
}

function errorToFault(error: unknown): string {
  return (error instanceof Error ? error.stack : undefined) ?? String(error);
}

/** Adds to a count, which may be new. */
export function addCount(counts: Record<string, number>, name: string, by = 1): void {
  counts[name] = (counts[name] ?? 0) + by;
}

const blockSeeds = 25;

/** The seeds of a scenario with this weight: the first ones of each block of 25. So a search tries the same seeds whole and in blocks. */
export function chooseSeeds(from: number, count: number, weight: number): number[] {
  const seeds: number[] = [];
  for (let start = 0; start < count; start += blockSeeds) {
    const taken = Math.ceil(Math.min(blockSeeds, count - start) / weight);
    for (let index = 0; index < taken; index += 1) seeds.push(from + start + index);
  }
  return seeds;
}
