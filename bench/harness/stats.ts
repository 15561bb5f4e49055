/** Statistics over rounds. */

/** The middle of the values, or the mean of the two middle ones; NaN for none. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((left, right) => left - right);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? Number.NaN;
  if (sorted.length % 2 === 1) return upper;
  return (upper + (sorted[middle - 1] ?? Number.NaN)) / 2;
}

/** (largest - smallest) / median: 0 means that all rounds agreed. */
export function spread(values: readonly number[]): number {
  if (values.length === 0) return Number.NaN;
  const middle = median(values);
  if (middle === 0) return 0;
  return (Math.max(...values) - Math.min(...values)) / middle;
}

/** Says whether two values differ by less than one of these spreads. */
export function isWithinSpread(left: number, right: number, spreads: readonly (number | undefined)[]): boolean {
  const difference = Math.max(left, right) / Math.min(left, right) - 1;
  return spreads.some((one = 0) => difference < one);
}

/** Rounds for people and JSON: three significant digits below 1,000, integers above. */
export function tidyNumber(value: number): number {
  if (!Number.isFinite(value)) return value;
  return Math.abs(value) >= 1000 ? Math.round(value) : Number(value.toPrecision(3));
}

/** A ratio with its 95 % confidence interval, which a single batch does not have. */
export interface Estimate {
  readonly median: number;
  readonly low?: number;
  readonly high?: number;
}

/** The values of one system, by batch and round. */
type Batches = readonly (readonly number[])[];

/** The 97.5 % quantiles of Student's t, from one degree of freedom. The last one is safe for more. */
const quantiles = [12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262];

/**
 * The median of the ratios within a round. The rounds of a batch share their processes and their minute, so they are
 * not independent. The interval therefore comes from how much the medians of the batches differ.
 */
export function compareRounds(ours: Batches, theirs: Batches): Estimate {
  const logs = toLogRatios(ours, theirs);
  const middle = median(logs.flat());
  const toRatio = (log: number): number => tidyNumber(Math.exp(log));
  const quantile = quantiles[Math.min(logs.length - 2, quantiles.length - 1)];
  if (quantile === undefined) return { median: toRatio(middle) };
  const margin = quantile * Math.sqrt(variance(logs.map(median)) / logs.length);
  return { median: toRatio(middle), low: toRatio(middle - margin), high: toRatio(middle + margin) };
}

/** Says whether the interval excludes a ratio. */
export function isBeyondNoise({ low = -Infinity, high = Infinity }: Estimate, ratio = 1): boolean {
  return low > ratio || high < ratio;
}

/**
 * Why the figures of two copies of one system vary, as relative standard deviations. `drift` meets both in a round,
 * `starts` stays with the processes of a batch, and `turns` is the rest, such as their places on the cores.
 */
export function splitNoise(one: Batches, other: Batches): Record<'drift' | 'starts' | 'turns', number> {
  const logs = toLogRatios(one, other);
  const turns = mean(logs.map(variance)) / 2;
  const starts = Math.max(0, variance(logs.map(mean)) / 2 - turns / (logs[0]?.length ?? 1));
  const all = mean([one, other].map((batches) => variance(batches.flat().map(Math.log))));
  return { drift: Math.sqrt(Math.max(0, all - starts - turns)), starts: Math.sqrt(starts), turns: Math.sqrt(turns) };
}

function toLogRatios(ours: Batches, theirs: Batches): number[][] {
  // Two rates of zero are equal too.
  const toLog = (value: number, by = Number.NaN): number => (value === by ? 0 : Math.log(value / by));
  return ours.map((batch, at) => batch.map((value, round) => toLog(value, theirs[at]?.[round])));
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

function variance(values: readonly number[]): number {
  const middle = mean(values);
  return values.reduce((sum, value) => sum + (value - middle) ** 2, 0) / (values.length - 1);
}
