import type { TotalPlan } from '../machine/rule-plan.ts';

/**
 * Matches property names that suggest a cumulative counter, such as `energy`, `importKwh` or `ENERGY.Total`. A rule is
 * checked without its product, so the name is the only clue.
 */
const counterName = /(?:energy|[km]wh|counter|odometer|total)$/i;

/** Returns a warning for each sum that appears to add up cumulative meter counters. */
export function findTotalWarnings(rule: string, total: TotalPlan | undefined): readonly string[] {
  if (total === undefined) return [];
  const by = total.label === undefined ? 'all' : `label:${total.label}`;
  return total.results.flatMap(({ kind, index }) => {
    const path = total.paths[index]?.path ?? '';
    if (kind !== 'sum' || !counterName.test(path)) return [];
    return `rule ${rule}: if ${path} is a counter, its sum jumps when a meter is added or left out; for the consumption, query the meters for increase with by: ${by}`;
  });
}
