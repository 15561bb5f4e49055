/**
 * Computes the consumption from the readings of a cumulative meter, such as an energy counter. Used by `delta` in rules
 * and by `increase` in the history.
 *
 * A meter normally only rises. A large drop is presumed to be a reset to 0, and a rise is counted as consumption. A
 * later reading can prove either guess wrong, and the consumption is then corrected. Each of these sequences has a
 * consumption of 3:
 * - 100, 101, 12, 103: the 12 was a wrong reading, not a reset.
 * - 100, 101, 999, 103: the 999 was a spike.
 * - 0, 50000, 50003: the 0 was a placeholder, sent before the meter had a real reading.
 */

/** A drop of at most this fraction of the previous reading is noise, and not a reset. */
const noiseFractionMax = 0.1;
/** A jump of more than this many times the meter's previous increase is implausible as consumption. */
const jumpFactorMax = 10;
/**
 * A higher `jumpFactorMax`, so that fewer jumps count as implausible. It is used if other readings suggest that the
 * jump is real, or if the typical increase is only a guess.
 */
const strictJumpFactorMax = 1000;
/**
 * Threshold for meters near 0, where falling back after a spike resembles a reset. A jump of more than this many times
 * the increases before and after it is a spike.
 */
const nearZeroJumpMin = 100;

/** The state of one meter. Pass each reading to `undoWrongReadings`, and then to `applyReading`. */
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
export function undoWrongReadings(meter: Meter, reading: number): number {
  const { from: baseline, total: readingBeforeReset, before: readingBeforeIncrease, step: lastIncrease = 0 } = meter;
  // The presumed reset was a wrong reading. Consumption since then was counted from 0 up to the current baseline, so
  // the baseline is the amount to subtract.
  if (readingBeforeReset !== undefined && isBackAtOldTotal(readingBeforeReset, meter, reading)) {
    Object.assign(meter, { from: readingBeforeReset, total: undefined, before: undefined });
    return baseline;
  }
  if (readingBeforeIncrease === undefined) return 0;
  if (isAfterSpike(readingBeforeIncrease, meter, reading)) {
    Object.assign(meter, { from: readingBeforeIncrease, step: meter.earlierStep, before: undefined });
    return lastIncrease;
  }
  // A meter may report 0 or -1 until it has a real reading. If the jump from there is far larger than the increase that
  // follows it, that jump was not consumption.
  const wasPlaceholder =
    (readingBeforeIncrease === 0 || readingBeforeIncrease === -1) && (meter.earlierStep ?? 0) === 0;
  return wasPlaceholder && reading > baseline && lastIncrease > strictJumpFactorMax * (reading - baseline)
    ? lastIncrease
    : 0;
}

/** Whether the meter jumps back to its old total, which shows that the presumed reset was a wrong reading. */
function isBackAtOldTotal(
  readingBeforeReset: number,
  { from: baseline, step: lastIncrease, before: readingBeforeIncrease }: Meter,
  reading: number,
): boolean {
  // The meter has never risen, so its typical increase is unknown. Use the rise above the old total in its place.
  if (lastIncrease === undefined) {
    return reading > readingBeforeReset && reading - baseline > strictJumpFactorMax * (reading - readingBeforeReset);
  }
  // The jump must be too large to be consumption. If the meter has already risen since the drop, a real reset is more
  // likely, so the higher factor applies.
  return (
    isNear(readingBeforeReset, reading) &&
    reading - baseline > (readingBeforeIncrease === undefined ? jumpFactorMax : strictJumpFactorMax) * lastIncrease
  );
}

/**
 * Whether the meter falls back to its level before the last jump, which shows that the jump was a spike and this drop
 * is not a reset.
 */
function isAfterSpike(
  readingBeforeJump: number,
  { step: jump = 0, earlierStep: typicalIncrease = 0 }: Meter,
  reading: number,
): boolean {
  const rise = reading - readingBeforeJump;
  const keepsRising = rise > 0 && typicalIncrease > 0;
  // The reading must be back near the level before the jump, compared with the size of the jump.
  if (!(keepsRising || isNear(readingBeforeJump, reading)) || Math.abs(rise) > noiseFractionMax * jump) return false;
  // A jump that dwarfs the increases on both sides of it is a spike, however low the reading is.
  if (keepsRising && jump > nearZeroJumpMin * Math.max(typicalIncrease, rise)) return true;
  // Otherwise the jump must be implausibly large. So must the reading itself: if the meter could have counted up to it
  // from 0 since the last reading, a reset is the better explanation.
  const thresholdMin = typicalIncrease > 0 ? jumpFactorMax * typicalIncrease : strictJumpFactorMax * rise;
  return thresholdMin > 0 && Math.min(jump, reading) > thresholdMin;
}

/** Applies a reading, and returns the consumption since the previous one. */
export function applyReading(meter: Meter, reading: number): number {
  const { from: baseline } = meter;
  if (reading === baseline) meter.step ??= 0;
  if (reading === baseline || isNoise(baseline, reading)) return 0;
  meter.from = reading;
  if (reading < baseline) {
    // A drop that is not noise is a reset to 0.
    meter.total = baseline > 0 ? baseline : undefined;
    meter.before = undefined;
    return reading;
  }
  // The meter has counted up to its old total again, so the reset can no longer be undone.
  if (meter.total !== undefined && reading >= (1 - noiseFractionMax) * meter.total) meter.total = undefined;
  meter.before = baseline;
  meter.earlierStep = meter.step;
  meter.step = reading - baseline;
  return meter.step;
}

/**
 * Whether a drop is ignored. That includes a drop to 0 or below: meters also report 0 or -1 when they have no reading,
 * so only the next positive reading can show a reset.
 */
function isNoise(before: number, reading: number): boolean {
  return reading < before && (isNear(before, reading) || (before > 0 && reading <= 0));
}

/** Whether two readings differ by no more than noise, relative to the first. */
export function isNear(reference: number, reading: number): boolean {
  return Math.abs(reference - reading) <= noiseFractionMax * Math.abs(reference);
}
