/** How the values of many devices become one chart. */
export type ChartKind = 'mean' | 'sumOfLast' | 'increase';

const energy = /^[kMG]?(?:Wh|varh|VAh|J)$/;
/** Of a meter or of a tank. */
const amount = /^(?:m³|[lL]|kg|t)$/;
const rate = /^(?:[kMG]?(?:W|var|VA)|A|(?:m³|[lL]|kg|t)\/(?:s|min|h))$/;

/** The sums that mean something for a unit, as people write it. Temperatures and pressures have none. */
export function listSums(unit = ''): readonly ChartKind[] {
  if (energy.test(unit) || amount.test(unit)) return ['sumOfLast', 'increase'];
  return rate.test(unit) ? ['sumOfLast'] : [];
}

/** The usual chart for a unit. */
export function toChartKind(unit = ''): ChartKind {
  return energy.test(unit) ? 'increase' : (listSums(unit)[0] ?? 'mean');
}
