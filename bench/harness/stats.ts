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

/** Rounds for people and JSON: three significant digits below 1,000, whole numbers above. */
export function tidyNumber(value: number): number {
  if (!Number.isFinite(value)) return value;
  return Math.abs(value) >= 1000 ? Math.round(value) : Number(value.toPrecision(3));
}

/** The median ratio of two figures that are measured one right after the other. Each is the first in half of the pairs. */
export async function compareInTurns(
  ours: () => Promise<number>,
  theirs: () => Promise<number>,
  pairs: number,
): Promise<number> {
  const ratios: number[] = [];
  while (ratios.length < pairs) {
    if (ratios.length % 2 === 0) ratios.push((await ours()) / (await theirs()));
    else {
      const their = await theirs();
      ratios.push((await ours()) / their);
    }
  }
  return median(ratios);
}
