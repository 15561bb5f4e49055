/** Which trials a run of the fault tests has. Variables choose them, so that a failure can be repeated alone. */
import { availableParallelism } from 'node:os';
import { type Fault, faults } from './faults.ts';
import { workloads } from './workloads.ts';

/** One fault on one new cluster. */
export interface Trial {
  readonly name: string;
  readonly fault: Fault;
  readonly seed: number;
  readonly workloads: readonly string[];
  /** How long the fault lasts. Without it, the seed decides. */
  readonly seconds: number | undefined;
}

/** The trials of a run. */
export interface Plan {
  readonly trials: readonly Trial[];
  /** How many of them run side by side. */
  readonly jobs: number;
}

type Variables = Readonly<Record<string, string | undefined>>;

/** Reads the variables `FAULT_…`, which docs/internals/fault-tests.md lists. Throws for a value that means nothing. */
export function readPlan(variables: Variables, cores?: number): Plan {
  const firstSeed = findCount(variables, 'FAULT_FROM') ?? 1;
  const seeds = Array.from({ length: findCount(variables, 'FAULT_SEEDS') ?? 1 }, (_, index) => firstSeed + index);
  const names = readNames(variables, 'FAULT_NAMES', Object.keys(faults));
  const chosen = readNames(variables, 'FAULT_WORKLOADS', Object.keys(workloads));
  const seconds = findCount(variables, 'FAULT_SECONDS');
  const chosenFaults = Object.entries(faults).filter(([name]) => names.includes(name));
  const trials = seeds.flatMap((seed) =>
    chosenFaults.map(([name, fault]) => ({ name, fault, seed, workloads: chosen, seconds })),
  );
  return { trials, jobs: readJobs(variables, cores) };
}

/** A trial needs two cores. With fewer, an erasure of the history can take longer than a trial waits. */
function readJobs(variables: Variables, cores = availableParallelism()): number {
  return findCount(variables, 'FAULT_JOBS') ?? (cores < 4 ? 1 : 2);
}

/** The command that runs this trial alone. */
export function commandOf({ name, seed, workloads: chosen, seconds }: Trial): string {
  const words = [`FAULT_NAMES=${name}`, `FAULT_FROM=${seed}`];
  if (chosen.length < Object.keys(workloads).length) words.push(`FAULT_WORKLOADS=${chosen.join()}`);
  if (seconds !== undefined) words.push(`FAULT_SECONDS=${seconds}`);
  return `${words.join(' ')} npm run test:faults`;
}

function findCount(variables: Variables, name: string): number | undefined {
  const text = variables[name];
  if (text === undefined) return undefined;
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`${name} is "${text}": give an integer from 1`);
  return Number(text);
}

function readNames<Name extends string>(variables: Variables, name: string, known: readonly Name[]): readonly Name[] {
  const given = variables[name]?.split(',') ?? known;
  const unknown = given.find((one) => !known.some((other) => other === one));
  if (unknown !== undefined) throw new Error(`${name} has "${unknown}": give some of ${known.join()}`);
  return known.filter((one) => given.includes(one));
}
