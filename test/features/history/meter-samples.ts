import { applyReading, type Meter, undoWrongReadings } from '../../../src/features/history/api/machine/meter.ts';
import { pickRandom, type Random } from '../../../src/base/random.ts';

/** A reading of a meter. */
export type Sample = readonly [timeMs: number, value: number];

/** A meter with bursts, pauses, dips, zeros, replacements, and wrong readings that are rare, frequent or lasting. */
export function drawMeter(random: Random, lengthMs: number): Sample[] {
  const samples: Sample[] = [];
  const gapsMs = pickRandom(random, [
    [60_000, 600_000, 1_800_000],
    [600_000, 30_000_000],
    [300_000, 300_000, 300_000, 300_000, 9_000_000],
  ]);
  let total = pickRandom(random, [0, 50, 21_570]);
  const faultEvery = pickRandom(random, [30, 120, 400]);
  let [stuck, stuckFor] = [0, 0];
  for (let timeMs = random.below(600_000); timeMs < lengthMs; timeMs += pickRandom(random, gapsMs)) {
    total += pickRandom(random, [0, 0.125, 0.25, 1]);
    const fault = random.below(faultEvery);
    if (fault === 0) total = pickRandom(random, [0.125, Math.floor(total * 0.97)]);
    const wrong = [total, 0, -1, total - 0.5, total * 0.95, total / 64, total * 64, 999_999, 999_999][fault];
    if (wrong !== undefined && random.below(8) === 0) [stuck, stuckFor] = [wrong, random.below(60)];
    stuckFor -= 1;
    samples.push([timeMs, stuckFor > 0 ? stuck : (wrong ?? total)]);
  }
  return samples;
}

/** What each reading adds, if `delta` sees them all one by one, and forgets its doubts after 16 readings that rise. */
function countUses(values: readonly number[]): { uses: number[]; highRestarts: Set<number> } {
  const meter: Meter = {
    from: values[0] ?? 0,
    step: undefined,
    total: undefined,
    before: undefined,
    earlierStep: undefined,
  };
  const uses = [0];
  const highRestarts = new Set<number>();
  let lastRestart = -1;
  let run = values.slice(0, 1).filter((value) => value > 0);
  for (const value of values.slice(1)) {
    const last = run.at(-1) ?? 0;
    if (value < last) run = [];
    if (run.length >= 16 && run[0] !== last) {
      Object.assign(meter, { from: last, total: undefined, before: meter.from === last ? meter.before : undefined });
    }
    if (value > 0) run.push(value);
    const { total } = meter;
    takeBack(uses, undoWrongReadings(meter, value));
    if (total !== meter.total) highRestarts.delete(lastRestart);
    const { from, step = 0 } = meter;
    uses.push(applyReading(meter, value));
    if (meter.from >= from) continue;
    lastRestart = uses.length - 1;
    if (step > 0 && value > 100 * step) highRestarts.add(lastRestart);
  }
  return { uses, highRestarts };
}

function takeBack(uses: number[], amount: number): void {
  for (let wrong = amount, at = uses.length - 1; wrong > 0 && at >= 0; at -= 1) {
    const taken = Math.min(wrong, Math.max(0, uses[at] ?? 0));
    uses[at] = (uses[at] ?? 0) - taken;
    wrong -= taken;
  }
}

/** The notes of an increase, up to their first comma. One is due if a meter restarts in the range above 100 of its steps, and does not jump back. */
export function listDueNotes(meters: Iterable<readonly Sample[]>, fromMs: number, toMs: number): string[] {
  const isDue = [...meters].some((samples) => {
    const { highRestarts } = countUses(samples.map(([, value]) => value));
    return samples.some(([timeMs], at) => highRestarts.has(at) && timeMs >= fromMs && timeMs < toMs);
  });
  return isDue ? ['a counter fell to a value far above 0'] : [];
}

/** The increase and the integral of a range, from all single readings. */
export function calculateRange(
  samples: readonly Sample[],
  fromMs: number,
  toMs: number,
): { increase: number; integral: number } {
  const { uses } = countUses(samples.map(([, value]) => value));
  const totals = { increase: 0, integral: 0 };
  for (const [at, [timeMs, value]] of samples.entries()) {
    if (timeMs >= fromMs && timeMs < toMs) totals.increase += uses[at] ?? 0;
    const heldMs = Math.min(toMs, samples[at + 1]?.[0] ?? toMs) - Math.max(fromMs, timeMs);
    totals.integral += (value * Math.max(0, heldMs)) / 3_600_000;
  }
  return totals;
}
