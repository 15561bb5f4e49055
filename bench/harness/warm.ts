/** Decides when a warm-up is over. It counts operations, because V8 optimizes code by how often it runs. */

/** Short operations after which nothing more is compiled: after 60,000 calls one costs twice what it costs after 400,000. */
const warmOps = 400_000;
/** A contender with 30,000 operations a second needs this many slices of 0.7 s. A slower one is stable much earlier. */
const slicesMax = 20;
/** A slice that beats the best earlier one by more than this shows that the contender still gets faster. */
const gain = 1.05;

/** Runs slices of equal length, each of which returns its operations, until the contender is warm. */
export async function untilWarm(runSlice: () => Promise<number>): Promise<void> {
  const slices: number[] = [];
  while (!isWarm(slices)) slices.push(await runSlice());
}

/**
 * Returns true if enough operations ran, or if the last two slices were no faster than the best earlier one. All slices
 * have the same length. The first one is ignored in the comparison.
 */
export function isWarm(slices: readonly number[]): boolean {
  const sum = slices.reduce((total, ops) => total + ops, 0);
  if (sum >= warmOps || slices.length >= slicesMax) return true;
  const before = slices.slice(1, -2);
  const best = Math.max(...before);
  return before.length > 0 && slices.slice(-2).every((ops) => ops <= best * gain);
}
