import { advance, isNear, type Meter, undo } from '../../../core/meter.js';
import { hourMs } from './periods.js';
import { type Amounts, periodOf, type Periods } from './series-results.js';
import { meterStep, replacedText, type Summary } from './summary.js';

/** A meter judges a reading by its last two steps. */
const stepsKnown = 2;
/** A meter compares only with its total before the last restart. Summaries show that total roughly, so a few candidates are kept. */
const totalsMax = 9;
/** Within an hour, a meter is not expected to run more than this many times faster than before. */
const paceFactorMax = 10;

/** Counts the use of one meter for each period. A wrong reading is taken back in the period that had counted it. */
export class MeterCounter {
  readonly #periods: Periods;
  readonly #increase: Amounts;
  #meter: Meter | undefined;
  /** The reading that the meter counts from, with all digits of a long integer. */
  #exact: number | bigint = 0;

  constructor(periods: Periods, increase: Amounts) {
    this.#periods = periods;
    this.#increase = increase;
  }

  /** Adds single readings and summaries in the order of time. Returns false if the summary gives only an estimate. */
  add(summary: Summary): boolean {
    if (summary.first === replacedText) this.#meter = undefined;
    const isExact = summary.numbers === 0 || this.#addNumbers(summary);
    if (summary.last === replacedText) this.#meter = undefined;
    return isExact;
  }

  #addNumbers(summary: Summary): boolean {
    const { count, numbers, firstNumber, lastNumber, max, firstMs, lastMs, increase } = summary;
    const hasFallen = falls(summary);
    // A fall would have added the whole counter, so the text between these numbers has marked a replacement.
    if (hasFallen && count > numbers && increase < lastNumber) {
      this.#addAsStored(summary);
      return true;
    }
    if (isSwitch(summary) || (hasFallen && seemsToRestartOften(summary, this.#meter?.step))) {
      this.#addAsStored(summary);
      return isSwitch(summary);
    }
    this.#read(firstMs, firstNumber);
    if (hasFallen) this.#read(firstMs, max);
    if (numbers > 1) this.#read(lastMs, lastNumber);
    return !hasFallen;
  }

  #addAsStored(summary: Summary): void {
    const { firstMs, firstNumber, lastNumber, increase } = summary;
    const period = periodOf(this.#periods, firstMs);
    if (isSwitch(summary) && this.#meter !== undefined) this.#increase.add(period, meterStep(this.#exact, firstNumber));
    else this.#read(firstMs, firstNumber);
    this.#increase.add(period, increase);
    this.#start(lastNumber);
  }

  #start(number: number | bigint): void {
    this.#meter = {
      from: Number(number),
      step: undefined,
      total: undefined,
      before: undefined,
      earlierStep: undefined,
    };
    this.#exact = number;
  }

  #read(timeMs: number, number: number | bigint): void {
    const period = periodOf(this.#periods, timeMs);
    const meter = this.#meter;
    if (meter === undefined) {
      this.#start(number);
      return this.#increase.add(period, 0);
    }
    const reading = Number(number);
    this.#increase.takeBack(undo(meter, reading));
    if (meter.from !== Number(this.#exact)) this.#exact = meter.from;
    const use = advance(meter, reading);
    const hasRisen = number >= this.#exact;
    this.#increase.add(period, hasRisen ? meterStep(this.#exact, number) : use);
    if (hasRisen || use !== 0) this.#exact = number;
  }
}

/**
 * The summaries whose ends do not tell a meter enough: those in which it falls, leaves 0 or returns to an earlier total, and those
 * with the steps around that. A text in a summary may be `replacedText`.
 */
export function findDoubtful(all: readonly Summary[]): Set<Summary> {
  const summaries = all.filter((summary) => summary.numbers > 0 && !isSwitch(summary));
  const doubtful = new Set(all.filter(({ count, numbers }) => count > numbers && summaries.length > 0));
  let totals: number[] = [];
  let rising: Summary[] = [];
  let needsStep = false;
  for (const [at, summary] of summaries.entries()) {
    const { firstNumber, lastNumber, min, max } = summary;
    const before = summaries[at - 1]?.lastNumber ?? firstNumber;
    const hasFallen = firstNumber < before || falls(summary);
    const isBack = totals.some((total) => !isFarBelow(total, max));
    if (isBack) totals = totals.filter((total) => isFarBelow(total, max));
    if (hasFallen) {
      const left = [before, firstNumber, max].map(Number).filter((total) => isFarBelow(total, lastNumber));
      totals = [...totals, ...left].slice(-totalsMax);
    }
    if (hasFallen || isBack || leavesZero(before, summary)) {
      for (const one of min < max ? [...rising, summary] : rising) doubtful.add(one);
      [rising, needsStep] = [[], true];
    } else if (min < max) {
      if (needsStep) doubtful.add(summary);
      if (rising.push(summary) > stepsKnown) rising.shift();
      needsStep = false;
    }
  }
  return doubtful;
}

function isFarBelow(total: number, reading: number | bigint): boolean {
  return reading < total && !isNear(total, Number(reading));
}

function leavesZero(before: number | bigint, { min, max }: Summary): boolean {
  return (before <= 0 || min <= 0) && max > before;
}

/** `false` is no missing reading, so the increase of a boolean is the number of its starts. */
function isSwitch({ last }: Summary): boolean {
  return typeof last === 'boolean';
}

/** See `Summary.increase`. */
function sumFallen({ increase, firstNumber, lastNumber }: Summary): number {
  return increase - (Number(lastNumber) - Number(firstNumber));
}

function falls(summary: Summary): boolean {
  const { min, max, firstNumber, lastNumber } = summary;
  if (min < firstNumber || max > lastNumber) return true;
  // The margin is for the rounding of the sum.
  return min < max && Math.abs(sumFallen(summary)) > 1e-9 * Math.max(Math.abs(Number(min)), Math.abs(Number(max)));
}

/** The ends and the peak of a summary show one restart at most. `step` is the last one of the meter. */
function seemsToRestartOften(summary: Summary, step = 0): boolean {
  const { firstMs, lastMs, firstNumber, lastNumber, min, sum, numbers } = summary;
  const max = Number(summary.max);
  if (isNear(max, Number(min))) return false;
  // A meter that is at its peak at both ends has rather had wrong readings.
  const endsAtPeak = [firstNumber, lastNumber].every((end) => end <= 0 || isNear(max, Number(end)));
  if (lastMs - firstMs >= hourMs) return !(endsAtPeak && isNear(max, sum / numbers));
  const isTooSlow = step > 0 && paceFactorMax * step * numbers < max;
  return !endsAtPeak && !isTooSlow && sumFallen(summary) > 1.5 * max;
}
