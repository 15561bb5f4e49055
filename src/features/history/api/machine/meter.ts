/**
 * Heuristics that classify the readings of a cumulative meter as consumption, noise, wrong readings or a reset. Used by
 * `delta` in rules and by `increase` in the history.
 */

/** A drop of at most this fraction of the previous reading is noise, and not a reset. */
const noiseMax = 0.1;
/** A jump of more than this many times the meter's previous increase is implausible as consumption. */
const stepsMax = 10;
/**
 * A higher `stepsMax`, so that fewer jumps count as implausible. It is used if other readings suggest that the jump is
 * real, or if the typical increase is only a guess.
 */
const strictJumpFactorMax = 1000;
/**
 * Threshold for meters near 0, where falling back after a spike resembles a reset. A jump of more than this many times
 * the increases before and after it is a spike.
 */
const nearZeroJumpMin = 100;

/** The state of one meter. Pass each reading to `undo`, and then to `advance`. */
export interface Meter {
  /** Baseline from which the next increase is counted. */
  from: number;
  /** The last increase. 0 if the meter has only stood still, and `undefined` before either has happened. */
  step: number | undefined;
  /** The last reading before a presumed reset. Cleared when the meter gets near that value again. */
  total: number | undefined;
  /** The reading before the last increase. Cleared when the baseline is reset or rolled back. */
  before: number | undefined;
  /** The increase before the last one. */
  earlierStep: number | undefined;
}

/**
 * Rolls the meter back if `reading` shows that earlier readings were wrong. Returns the consumption that was counted
 * for them, which the caller must subtract.
 */
export function undo(meter: Meter, reading: number): number {
  const { from, total, before, step = 0 } = meter;
  // The meter is back at its total from before a presumed reset. Everything since then was counted from 0, so `from` is
  // the amount to subtract.
  if (total !== undefined && isBackAtOldTotal(total, meter, reading)) {
    Object.assign(meter, { from: total, total: undefined, before: undefined });
    return from;
  }
  if (before === undefined) return 0;
  if (isAfterSpike(before, meter, reading)) {
    Object.assign(meter, { from: before, step: meter.earlierStep, before: undefined });
    return step;
  }
  // A meter may report 0 or -1 until it has a real reading. The jump from there is not consumption.
  const wasPlaceholder = (before === 0 || before === -1) && (meter.earlierStep ?? 0) === 0;
  return wasPlaceholder && reading > from && step > strictJumpFactorMax * (reading - from) ? step : 0;
}

/** Whether the meter jumps back to its old total, which shows that the presumed reset was a wrong reading. */
function isBackAtOldTotal(total: number, { from, step, before }: Meter, reading: number): boolean {
  // No increase is known yet, so compare with the increase since the old total.
  if (step === undefined) return reading > total && reading - from > strictJumpFactorMax * (reading - total);
  return isNear(total, reading) && reading - from > (before === undefined ? stepsMax : strictJumpFactorMax) * step;
}

/**
 * Whether the meter falls back to its level before the last jump, which shows that the jump was a spike and this drop
 * is not a reset.
 */
function isAfterSpike(before: number, { step = 0, earlierStep = 0 }: Meter, reading: number): boolean {
  const rise = reading - before;
  const keepsRising = rise > 0 && earlierStep > 0;
  // The reading must be back near the level before the jump, compared with the size of the jump.
  if (!(keepsRising || isNear(before, reading)) || Math.abs(rise) > noiseMax * step) return false;
  if (keepsRising && step > nearZeroJumpMin * Math.max(earlierStep, rise)) return true;
  // The jump must be implausibly large. So must the reading, because a small one is better explained by a reset.
  const thresholdMin = earlierStep > 0 ? stepsMax * earlierStep : strictJumpFactorMax * rise;
  return thresholdMin > 0 && Math.min(step, reading) > thresholdMin;
}

/** Applies a reading, and returns the consumption since the previous one. */
export function advance(meter: Meter, reading: number): number {
  const { from } = meter;
  if (reading === from) meter.step ??= 0;
  if (reading === from || isNoise(from, reading)) return 0;
  meter.from = reading;
  if (reading < from) {
    // A drop that is not noise is a reset to 0.
    meter.total = from > 0 ? from : undefined;
    meter.before = undefined;
    return reading;
  }
  if (meter.total !== undefined && reading >= (1 - noiseMax) * meter.total) meter.total = undefined;
  meter.before = from;
  meter.earlierStep = meter.step;
  meter.step = reading - from;
  return meter.step;
}

/**
 * Whether a drop is ignored. That includes a drop to 0 or below: meters also report 0 or -1 when they have no reading,
 * so only the next positive reading can show a reset.
 */
function isNoise(before: number, reading: number): boolean {
  return reading < before && (isNear(before, reading) || (before > 0 && reading <= 0));
}

/** Whether `reading` differs from `total` by no more than noise. */
export function isNear(total: number, reading: number): boolean {
  return Math.abs(total - reading) <= noiseMax * Math.abs(total);
}
