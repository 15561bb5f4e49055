import type { Summary } from './summary.js';

/** A meter judges a reading by its last two steps. */
export const stepsKnown = 2;
/** Wrong readings that rise are recognized if they are fewer than these. */
export const steadyReadings = 16;

/**
 * The last readings of a meter, as far as they are above 0 and do not fall. A meter that is steady forgets what came before, so no
 * judgement reaches across such a run, and all questions that read from one run to the next judge alike (decision 105).
 */
export class SteadyRun {
  #count = 0;
  #first: number | bigint = 0;
  #last: number | bigint = 0;

  get last(): number | bigint {
    return this.#last;
  }

  /** Says whether the meter is steady, and stays so with this reading. */
  isSteadyAt(reading: number | bigint): boolean {
    return this.#count >= steadyReadings && this.#first < this.#last && reading >= this.#last;
  }

  /** Adds readings that do not fall, and that end with this one. */
  add(reading: number | bigint, count = 1): void {
    if (this.#count === 0 || reading < this.#last) [this.#count, this.#first] = [0, reading];
    if (reading > 0) this.#count += count;
    this.#last = reading;
  }

  /** It counts no more than the single readings would. */
  addSummary(summary: Summary): void {
    if (!isRising(summary)) return this.end();
    this.add(summary.firstNumber);
    this.add(summary.lastNumber, summary.numbers - 1);
  }

  end(): void {
    this.#count = 0;
  }
}

/** Says whether the summaries show a steady meter and two further steps. Its state is then the same, whatever came before them. */
export function showsSteadyMeter(summaries: readonly Summary[]): boolean {
  const run = new SteadyRun();
  let steps = 0;
  for (const summary of summaries) {
    const { numbers, firstNumber, lastNumber } = summary;
    if (numbers === 0) continue;
    if (!run.isSteadyAt(firstNumber) || !isRising(summary)) steps = 0;
    else steps += Number(firstNumber > run.last) + Number(lastNumber > firstNumber);
    if (steps >= stepsKnown) return true;
    run.addSummary(summary);
  }
  return false;
}

/** Says whether all numbers of a summary are above 0, and none is below the one before. */
export function isRising(summary: Summary): boolean {
  return summary.min > 0 && !falls(summary);
}

/** Says whether a number of a summary is below the one before. */
export function falls(summary: Summary): boolean {
  const { min, max, firstNumber, lastNumber } = summary;
  if (min < firstNumber || max > lastNumber) return true;
  // The margin is for the rounding of the sum.
  return min < max && Math.abs(sumFallen(summary)) > 1e-9 * Math.max(Math.abs(Number(min)), Math.abs(Number(max)));
}

/** See `Summary.increase`. */
export function sumFallen({ increase, firstNumber, lastNumber }: Summary): number {
  return increase - (Number(lastNumber) - Number(firstNumber));
}
