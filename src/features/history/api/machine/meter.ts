/** Tells use, noise, wrong readings and a restart of a meter apart, for `delta` of rules and `increase` of the history. */

/** A meter that falls by at most this part of its reading has not started again. */
const noiseMax = 0.1;
/** A meter that has started again does not climb back by this many of its usual steps at once. */
const stepsMax = 10;
/** The same, where other readings speak against a mistake or the usual step is a guess. */
const sureStepsMax = 1000;
/** A meter near 0 goes on after a jump, and has not started again, if the jump is this many times its steps on both sides. */
const youngJumpMin = 100;

/** What is remembered of a meter. Each reading goes to `undo`, and then to `advance`. */
export interface Meter {
  /** The reading that it counts from. */
  from: number;
  /** The last increase; 0 if it has only stood still. */
  step: number | undefined;
  /** The reading before a restart, until the meter is there again. */
  total: number | undefined;
  /** The reading before the last increase, unless the meter has gone back since. */
  before: number | undefined;
  /** The increase before the last one. */
  earlierStep: number | undefined;
}

/** If a reading shows that earlier ones were wrong, the meter goes back. Returns the use that it has counted for them. */
export function undo(meter: Meter, reading: number): number {
  const { from, total, before, step = 0 } = meter;
  if (total !== undefined && isBackAt(total, meter, reading)) {
    Object.assign(meter, { from: total, total: undefined, before: undefined });
    return from;
  }
  if (before === undefined) return 0;
  if (isAfterSpike(before, meter, reading)) {
    Object.assign(meter, { from: before, step: meter.earlierStep, before: undefined });
    return step;
  }
  // A meter may say 0 or -1 until it has its first reading.
  const isFirst = (before === 0 || before === -1) && (meter.earlierStep ?? 0) === 0;
  return isFirst && reading > from && step > sureStepsMax * (reading - from) ? step : 0;
}

/** Says whether the meter jumps back to its old total, so that its restart was a wrong reading. */
function isBackAt(total: number, { from, step, before }: Meter, reading: number): boolean {
  // Without an increase so far, the one since the old total stands for it.
  if (step === undefined) return reading > total && reading - from > sureStepsMax * (reading - total);
  return isNear(total, reading) && reading - from > (before === undefined ? stepsMax : sureStepsMax) * step;
}

/** Says whether the meter falls back to where it was before a jump, and has not started again there. */
function isAfterSpike(before: number, { step = 0, earlierStep = 0 }: Meter, reading: number): boolean {
  const rise = reading - before;
  const goesOn = rise > 0 && earlierStep > 0;
  if (!(goesOn || isNear(before, reading)) || Math.abs(rise) > noiseMax * step) return false;
  if (goesOn && step > youngJumpMin * Math.max(earlierStep, rise)) return true;
  const least = earlierStep > 0 ? stepsMax * earlierStep : sureStepsMax * rise;
  return least > 0 && Math.min(step, reading) > least;
}

/** Returns the use that a reading shows. */
export function advance(meter: Meter, reading: number): number {
  const { from } = meter;
  if (reading === from) meter.step ??= 0;
  if (reading === from || isNoise(from, reading)) return 0;
  meter.from = reading;
  if (reading < from) {
    // A meter that falls has started again at 0.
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

/** A meter says 0 or -1 also when it has no reading, so only the next reading above 0 shows whether it has started again. */
function isNoise(before: number, reading: number): boolean {
  return reading < before && (isNear(before, reading) || (before > 0 && reading <= 0));
}

/** Says whether a reading differs from a total by no more than noise does. */
export function isNear(total: number, reading: number): boolean {
  return Math.abs(total - reading) <= noiseMax * Math.abs(total);
}
