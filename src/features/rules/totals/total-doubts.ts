import type { TotalPlan } from '../machine/rule-plan.js';

/** Such as `energy`, `importKwh` or `ENERGY.Total`. A rule is checked without its product, so only the name can tell. */
const counterName = /(?:energy|[km]wh|counter|odometer|total)$/i;

/** One line for each sum that seems to add the counters of meters. */
export function findTotalDoubts(rule: string, total: TotalPlan | undefined): readonly string[] {
  if (total === undefined) return [];
  const by = total.label === undefined ? 'all' : `label:${total.label}`;
  return total.results.flatMap(({ kind, index }) => {
    const path = total.paths[index]?.path ?? '';
    if (kind !== 'sum' || !counterName.test(path)) return [];
    return `rule ${rule}: if ${path} is a counter, its sum jumps when a meter is added or left out; for the consumption, query the meters for increase with by: ${by}`;
  });
}
