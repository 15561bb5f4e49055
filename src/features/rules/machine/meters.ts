import { applyReading, type Meter, undoWrongReadings } from '../../history/api/machine/meter.ts';
import type { Aggregate } from './aggregates.ts';
import type { KeyState } from './key-state.ts';

/**
 * Implements the aggregate `delta` of a window, which computes the consumption from a cumulative meter: the readings
 * 100, 101, 103 give 3. `inputs` has one value of an event for each aggregate, and each meter reading in it is replaced
 * by its increase. If a reading shows that an earlier one was wrong, the open windows are corrected.
 *
 * An out-of-order event (`isBehind`) adds nothing, because the newer event has already counted that increase.
 */
export function toIncreases(
  aggregates: readonly Aggregate[],
  state: KeyState,
  inputs: unknown[],
  { timeMs, isBehind: isOutOfOrder }: { readonly timeMs: number; readonly isBehind: boolean },
): void {
  const { length } = inputs;
  for (let index = 0; index < length; index += 1) {
    const reading = inputs[index];
    if (aggregates[index]?.kind !== 'delta' || typeof reading !== 'number') continue;
    // The array stores one `Meter` per aggregate, in five sections: first all `from` values, then all `step` values,
    // and so on. A stored array can end after the first section.
    const meterStates = (state.readings ??= []);
    while (meterStates.length < 5 * length) meterStates.push(undefined);
    const baseline = meterStates[index];
    inputs[index] = 0;
    meterStates[index] ??= reading;
    if (baseline === undefined || isOutOfOrder) continue;
    const meter: Meter = {
      from: baseline,
      step: meterStates[length + index],
      total: meterStates[2 * length + index],
      before: meterStates[3 * length + index],
      earlierStep: meterStates[4 * length + index],
    };
    // `undoWrongReadings` returns the usage that was counted for an earlier reading which this one proves wrong, or 0.
    // `applyReading` then returns the increase for this reading. Both update `meter`.
    const wrongUsage = undoWrongReadings(meter, reading);
    if (wrongUsage !== 0) subtractUsage(state, index, wrongUsage, timeMs);
    inputs[index] = applyReading(meter, reading);
    meterStates[index] = meter.from;
    meterStates[length + index] = meter.step;
    meterStates[2 * length + index] = meter.total;
    meterStates[3 * length + index] = meter.before;
    meterStates[4 * length + index] = meter.earlierStep;
  }
}

/**
 * Subtracts the usage of a wrong reading from the open windows. A window that began after that reading has counted
 * nothing yet, and stays at 0.
 */
function subtractUsage({ windows }: KeyState, index: number, usage: number, timeMs: number): void {
  // A window has two numbers per aggregate: its count, and then its sum.
  const at = 2 * index + 1;
  for (const { endMs, numbers } of windows) if (endMs > timeMs) numbers[at] = Math.max(0, (numbers[at] ?? 0) - usage);
}
