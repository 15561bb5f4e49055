import { inspect, isDeepStrictEqual } from 'node:util';
import { type AllowedDifference, mask } from './allowed-differences.ts';
import { type Difference, findDifferences, type Observations } from './observations.ts';
import type { RoutineEvent } from './routine-events.ts';

/** What every side of a comparison has. `shrink` leaves out its workloads and events. */
export interface Plan {
  readonly workloads: readonly { readonly name: string }[];
  readonly events: readonly RoutineEvent[];
}

/** Two ways that should give the same result. */
export interface Comparison<Side extends Plan = Plan> {
  readonly name: string;
  readonly summary: string;
  readonly allowed: readonly AllowedDifference[];
  /** Workloads with the same name correspond to each other. */
  createSides(seed: number): readonly [Side, Side];
  /** Runs one side. What keeps it from finishing is recorded under `failure`. */
  run(side: Side): Promise<Observations>;
}

/** A seed on which the two sides disagree. */
export interface Finding {
  readonly sides: readonly [Plan, Plan];
  readonly differences: readonly Difference[];
}

let lastFirstSide: { readonly side: Plan; readonly observations: Observations } | undefined;

/** Runs are deterministic, so a side that equals the previous one need not run again. */
async function runOrReuse(comparison: Comparison, side: Plan): Promise<Observations> {
  if (lastFirstSide === undefined || !isDeepStrictEqual(lastFirstSide.side, side)) {
    lastFirstSide = { side, observations: await comparison.run(side) };
  }
  return lastFirstSide.observations;
}

/** Runs both sides of a seed. A day that could not be finished is a difference, even if it ends alike on both. */
export async function compareSides(
  comparison: Comparison,
  sides: readonly [Plan, Plan],
): Promise<readonly Difference[]> {
  const { allowed } = comparison;
  const [first, second] = [await runOrReuse(comparison, sides[0]), await comparison.run(sides[1])];
  const failure = first.get('failure') ?? second.get('failure');
  if (failure !== undefined) return [{ key: 'failure', text: ` ${inspect(failure)}` }];
  const events = sides.flatMap((side) => side.events);
  return findDifferences(mask(first, allowed, events), mask(second, allowed, events));
}

/** Leaves out one workload or event after the other, as long as the first of the differences remains. */
export async function shrink(comparison: Comparison, finding: Finding): Promise<Finding> {
  const key = finding.differences[0]?.key;
  let smallest = finding;
  const tryWithout = async (reduce: (side: Plan) => Plan): Promise<void> => {
    const sides = [reduce(smallest.sides[0]), reduce(smallest.sides[1])] as const;
    const differences = await compareSides(comparison, sides);
    if (differences.some((one) => one.key === key)) smallest = { sides, differences };
  };
  for (const { name } of finding.sides[1].workloads) {
    await tryWithout((side) => ({ ...side, workloads: side.workloads.filter((one) => one.name !== name) }));
  }
  for (const event of new Set(finding.sides.flatMap(({ events }) => events))) {
    await tryWithout((side) => ({ ...side, events: side.events.filter((one) => one !== event) }));
  }
  return smallest;
}

const differencesShownMax = 12;

/** Describes a finding as a timeline and the differences, with the command that repeats it. */
export function findingToText({ name }: Comparison, seed: number, { sides, differences }: Finding): string {
  const hiddenCount = differences.length - differencesShownMax;
  return [
    `${name} seed ${seed} FAILED`,
    `workloads: ${sides[1].workloads.map((workload) => workload.name).join(', ')}`,
    ...sides.flatMap(({ events }, at) => events.map(({ kind, atMs }) => `side ${at + 1}, at ${atMs} ms: ${kind}`)),
    ...differences.slice(0, differencesShownMax).map(({ key, text }) => `${key}:${text}`),
    ...(hiddenCount > 0 ? [`and ${hiddenCount} more`] : []),
    `replay: npm run compare -- ${name} --from ${seed} --seeds 1 --shrink`,
  ].join('\n  ');
}
