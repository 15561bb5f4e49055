/**
 * Decides from a property's unit how the console's site page combines the readings of many devices. For example, power
 * can be added up, but temperatures can only be averaged.
 */

/**
 * How the values of many devices are aggregated in each period of a chart. `mean` averages the readings, `sumOfLast`
 * adds up the last value of each device, and `increase` adds up how much their meters have advanced.
 */
export type ChartKind = 'mean' | 'sumOfLast' | 'increase';

const energyUnits = /^[kMG]?(?:Wh|varh|VAh|J)$/;
/** Units of volume and mass, which may be either a meter reading or the level of a tank. */
const amountUnits = /^(?:m³|[lL]|kg|t)$/;
const rateUnits = /^(?:[kMG]?(?:W|var|VA)|A|(?:m³|[lL]|kg|t)\/(?:s|min|h))$/;

/** Returns the sums that make sense for a unit, given in its display form. Temperatures and pressures have none. */
export function listSums(unit = ''): readonly ChartKind[] {
  if (energyUnits.test(unit) || amountUnits.test(unit)) return ['sumOfLast', 'increase'];
  return rateUnits.test(unit) ? ['sumOfLast'] : [];
}

/** Returns the default kind of chart for a unit. */
export function toChartKind(unit = ''): ChartKind {
  return energyUnits.test(unit) ? 'increase' : (listSums(unit)[0] ?? 'mean');
}
