import type { Aggregate } from './aggregates.js';
import type { KeyState } from './key-state.js';

/** A meter that falls by at most this part of its reading has not started again. */
const noiseMax = 0.1;
/** A meter that has started again does not climb back by this many of its usual steps at once. */
const stepsMax = 10;

/** What a key remembers for one `delta` aggregate. */
interface Meter {
  /** The reading that it counts from. */
  from: number;
  /** The last increase; 0 if it has only stood still. */
  step: number | undefined;
  /** The reading before a restart that no later reading has confirmed. */
  total: number | undefined;
}

/** Replaces the readings of `delta` by their increases. An event behind a newer one adds nothing: that one has counted it. */
export function toIncreases(
  aggregates: readonly Aggregate[],
  state: KeyState,
  inputs: unknown[],
  { timeMs, isBehind }: { readonly timeMs: number; readonly isBehind: boolean },
): void {
  const { length } = inputs;
  for (let index = 0; index < length; index += 1) {
    const reading = inputs[index];
    if (aggregates[index]?.kind !== 'delta' || typeof reading !== 'number') continue;
    // An earlier release reads only the first third.
    const readings = (state.readings ??= []);
    while (readings.length < 3 * length) readings.push(undefined);
    const from = readings[index];
    inputs[index] = 0;
    readings[index] ??= reading;
    if (from === undefined || isBehind) continue;
    const meter = { from, step: readings[length + index], total: readings[2 * length + index] };
    if (undoRestart(meter, reading)) takeBack(state, index, from, timeMs);
    inputs[index] = advance(meter, reading);
    readings[index] = meter.from;
    readings[length + index] = meter.step;
    readings[2 * length + index] = meter.total;
  }
}

/** Returns true if the meter jumps back to its old total, so that its restart was a wrong reading. */
function undoRestart(meter: Meter, reading: number): boolean {
  const { from, step = Infinity, total } = meter;
  if (total === undefined || !isNear(total, reading) || reading - from <= stepsMax * step) return false;
  meter.from = total;
  meter.total = undefined;
  return true;
}

/** Returns the use that a reading shows. */
function advance(meter: Meter, reading: number): number {
  const { from } = meter;
  if (reading === from) meter.step ??= 0;
  if (reading === from || isNoise(from, reading)) return 0;
  meter.from = reading;
  meter.total = reading < from && from > 0 ? from : undefined;
  // A meter that falls has started again at 0.
  if (reading < from) return reading;
  meter.step = reading - from;
  return meter.step;
}

/** A window that began after the wrong reading has counted nothing yet, and stays at 0. */
function takeBack({ windows }: KeyState, index: number, use: number, timeMs: number): void {
  const at = 2 * index + 1;
  for (const { endMs, numbers } of windows) if (endMs > timeMs) numbers[at] = Math.max(0, (numbers[at] ?? 0) - use);
}

/** A meter says 0 or -1 also when it has no reading, so only the next reading above 0 shows whether it has started again. */
function isNoise(before: number, reading: number): boolean {
  return reading < before && (isNear(before, reading) || (before > 0 && reading <= 0));
}

function isNear(total: number, reading: number): boolean {
  return Math.abs(total - reading) <= noiseMax * Math.abs(total);
}
