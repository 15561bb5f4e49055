/**
 * Detects when a meter, a device property that counts upwards, has risen for long enough to be trusted. The `increase`
 * aggregate corrects restarts and wrong readings by their neighbours, so a query must read beyond its range, and this
 * decides how far. A step is a rise from one reading to the next. A summary has the statistics of consecutive readings,
 * but not the readings themselves.
 */
import type { Summary } from './summary.ts';

/** Number of previous steps that a meter uses to classify a reading. */
export const stepsRemembered = 2;
/**
 * Length of the run that makes a meter steady. A rising sequence of wrong readings is recognized only if it is shorter.
 */
export const steadyReadings = 16;

/**
 * Tracks the current run of a meter's readings that are positive and non-decreasing. The meter is *steady* when the run
 * has `steadyReadings` readings and has risen.
 *
 * `MeterCounter` discards its earlier state when a meter is steady, so no correction reaches across such a run. All
 * queries that read from one run to the next therefore classify the readings between them in the same way (decision
 * 105).
 */
export class SteadyRun {
  #count = 0;
  #first: number | bigint = 0;
  #last: number | bigint = 0;

  get last(): number | bigint {
    return this.#last;
  }

  /** Whether the meter is steady, and remains so with this reading. */
  isSteadyAt(reading: number | bigint): boolean {
    return this.#count >= steadyReadings && this.#first < this.#last && reading >= this.#last;
  }

  /** Adds `count` non-decreasing readings, the last of which is `reading`. */
  add(reading: number | bigint, count = 1): void {
    if (this.#count === 0 || reading < this.#last) [this.#count, this.#first] = [0, reading];
    if (reading > 0) this.#count += count;
    this.#last = reading;
  }

  /** Adds a summary conservatively: the run never gets longer than it would with the single readings. */
  addSummary(summary: Summary): void {
    if (!isRising(summary)) {
      this.end();
      return;
    }
    this.add(summary.firstNumber);
    this.add(summary.lastNumber, summary.numbers - 1);
  }

  end(): void {
    this.#count = 0;
  }
}

/**
 * Whether the summaries contain a steady run and two further steps. The meter's state is then independent of all
 * earlier readings.
 */
export function showsSteadyMeter(summaries: readonly Summary[]): boolean {
  const run = new SteadyRun();
  let steps = 0;
  for (const summary of summaries) {
    const { numbers, firstNumber, lastNumber } = summary;
    // `numbers` counts the numeric readings of a summary.
    if (numbers === 0) continue;
    if (!run.isSteadyAt(firstNumber) || !isRising(summary)) steps = 0;
    else steps += Number(firstNumber > run.last) + Number(lastNumber > firstNumber);
    if (steps >= stepsRemembered) return true;
    run.addSummary(summary);
  }
  return false;
}

/** Whether the numbers of a summary are positive and non-decreasing. */
export function isRising(summary: Summary): boolean {
  return summary.min > 0 && !falls(summary);
}

/** Whether any number of a summary is lower than its predecessor. */
export function falls(summary: Summary): boolean {
  const { min, max, firstNumber, lastNumber } = summary;
  if (min < firstNumber || max > lastNumber) return true;
  // The margin allows for rounding errors in the sum.
  return min < max && Math.abs(sumFallen(summary)) > 1e-9 * Math.max(Math.abs(Number(min)), Math.abs(Number(max)));
}

/**
 * The sum of the numbers from which the meter fell within a summary. `increase` counts each fall as a restart at 0, so
 * it exceeds the difference between the last and the first number by exactly this sum.
 */
export function sumFallen({ increase, firstNumber, lastNumber }: Summary): number {
  return increase - (Number(lastNumber) - Number(firstNumber));
}
