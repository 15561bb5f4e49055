import { advance, isNear, type Meter, undo } from '../api/machine/meter.js';
import { hourMs } from './periods.js';
import { type Amounts, periodOf, type Periods } from './series-results.js';
import { falls, isRising, SteadyRun, stepsKnown, sumFallen } from './steady-run.js';
import { meterStep, replacedText, type Summary } from './summary.js';

/** Within an hour, a meter is not expected to run more than this many times faster than before. */
const throttleFactorMax = 10;
/** A meter that has started again hardly counts this many of its usual steps before its first reading. */
const restartStepsMax = 100;

/** Counts the use of one meter for each period. A wrong reading is taken back in the period that had counted it. */
export class MeterCounter {
  readonly #periods: Periods;
  readonly #increase: Amounts;
  readonly #run = new SteadyRun();
  #meter: Meter | undefined;
  /** The reading that the meter counts from, with all digits of a long integer. */
  #exact: number | bigint = 0;
  /** The rises since the meter is steady. */
  #steadySteps = 0;
  readonly #wasSteady = { before: false, after: false };
  /** The restarts in the range that began far above 0, and whether the last restart is one of them. */
  #highRestarts = 0;
  #isLastHigh = false;

  constructor(periods: Periods, increase: Amounts) {
    this.#periods = periods;
    this.#increase = increase;
  }

  /** True if a fall was counted as a new meter that had used very much at once. A sum of meters does that when one of them is missing. */
  get hasHighRestart(): boolean {
    return this.#highRestarts > 0;
  }

  /** Says whether readings further out on this side of the range would change nothing. */
  wasSteady(side: 'before' | 'after'): boolean {
    return this.#wasSteady[side];
  }

  /** Adds single readings and summaries in the order of time. Returns false if the summary gives only an estimate. */
  add(summary: Summary): boolean {
    if (summary.first === replacedText) this.#meter = undefined;
    const isExact = summary.numbers === 0 || this.#addNumbers(summary);
    if (summary.last === replacedText) this.#meter = undefined;
    return isExact;
  }

  #addNumbers(summary: Summary): boolean {
    const { count, numbers, firstNumber, lastNumber, firstMs, lastMs, increase } = summary;
    const hasFallen = falls(summary);
    // A fall would have added the whole counter, so the text between these numbers has marked a replacement.
    if (isSwitch(summary) || (hasFallen && count > numbers && increase < lastNumber)) {
      this.#addAsStored(summary);
      return true;
    }
    if (hasFallen) this.#estimate(summary);
    else {
      this.#read(firstMs, firstNumber);
      if (numbers > 1) this.#read(lastMs, lastNumber, numbers - 1);
    }
    if (!isRising(summary)) this.#run.end();
    return !hasFallen;
  }

  /** The peak of a summary counts only if the meter may have started again after it. */
  #estimate(summary: Summary): void {
    const { firstNumber, lastNumber, min, max, firstMs, lastMs } = summary;
    const isHigh = staysHigh(summary, this.#meter);
    if (!isHigh && seemsToRestartOften(summary, this.#meter?.step)) return this.#addAsStored(summary);
    this.#read(firstMs, firstNumber);
    if (!isHigh) this.#read(firstMs, max);
    // Both ends may be spikes.
    else if ([firstNumber, lastNumber].every((end) => !isNear(Number(end), Number(min)))) this.#read(firstMs, min);
    this.#read(lastMs, lastNumber);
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
    this.#run.end();
  }

  /** `count` readings that do not fall end with this number. */
  #read(timeMs: number, number: number | bigint, count = 1): void {
    const period = periodOf(this.#periods, timeMs);
    const meter = this.#meter;
    if (meter === undefined) {
      this.#start(number);
      this.#run.add(number);
      return this.#increase.add(period, 0);
    }
    this.#followRun(meter, period, number);
    this.#run.add(number, count);
    const reading = Number(number);
    const { total } = meter;
    this.#increase.takeBack(undo(meter, reading));
    if (total !== meter.total && this.#isLastHigh) this.#highRestarts -= 1;
    if (meter.from !== Number(this.#exact)) this.#exact = meter.from;
    const use = advance(meter, reading);
    const hasRisen = number >= this.#exact;
    this.#increase.add(period, hasRisen ? meterStep(this.#exact, number) : use);
    if (hasRisen || use !== 0) this.#exact = number;
    if (!hasRisen && use !== 0) this.#noteRestart(meter, period);
  }

  #noteRestart({ from, step = 0 }: Meter, period: number): void {
    const isInRange = period >= 0 && period < this.#periods.startsMs.length;
    this.#isLastHigh = isInRange && step > 0 && from > restartStepsMax * step;
    this.#highRestarts += Number(this.#isLastHigh);
  }

  /** A steady meter counts from its last reading, and expects no return to an earlier total. */
  #followRun(meter: Meter, period: number, number: number | bigint): void {
    const { last } = this.#run;
    if (!this.#run.isSteadyAt(number)) {
      this.#steadySteps = 0;
      return;
    }
    if (meter.from !== Number(last)) meter.before = undefined;
    [meter.from, meter.total, this.#exact] = [Number(last), undefined, last];
    if (number <= last) return;
    this.#steadySteps += 1;
    if (period < 0 && this.#steadySteps >= stepsKnown) this.#wasSteady.before = true;
    if (period === this.#periods.startsMs.length) this.#wasSteady.after = true;
  }
}

/**
 * The summaries whose ends do not tell a meter enough: those in which it falls or leaves 0, those with the last steps before that,
 * and those in which it rises until it is steady again. A text in a summary may be `replacedText`.
 */
export function findDoubtful(all: readonly Summary[]): Set<Summary> {
  const summaries = all.filter((summary) => summary.numbers > 0 && !isSwitch(summary));
  const doubtful = new Set(all.filter(({ count, numbers }) => count > numbers && summaries.length > 0));
  const run = new SteadyRun();
  let rising: Summary[] = [];
  let isDisturbed = false;
  for (const [at, summary] of summaries.entries()) {
    const { firstNumber, min, max } = summary;
    if (firstNumber < (summaries[at - 1]?.lastNumber ?? firstNumber) || !isRising(summary)) {
      for (const one of rising) doubtful.add(one);
      [rising, isDisturbed] = [[], true];
    } else if (run.isSteadyAt(firstNumber)) isDisturbed = false;
    if (min < max && isDisturbed) doubtful.add(summary);
    else if (min < max && rising.push(summary) > stepsKnown) rising.shift();
    run.addSummary(summary);
  }
  return doubtful;
}

/** `false` is no missing reading, so the increase of a boolean is the number of its starts. */
export function isSwitch({ last }: Summary): boolean {
  return typeof last === 'boolean';
}

/** Says whether the lowest reading of a summary is too high for a restart. One of the last steps may be the jump to a spike. */
function staysHigh({ firstNumber, lastNumber, min }: Summary, meter: Meter | undefined): boolean {
  const start = Math.min(meter?.from ?? Infinity, Number(firstNumber));
  // A meter that ends far below its start may have started again, however small its last steps were.
  if (lastNumber > 0 && lastNumber < start && !isNear(start, Number(lastNumber))) return false;
  const steps = [meter?.step ?? 0, meter?.earlierStep ?? 0].filter((step) => step > 0);
  if (min > throttleFactorMax * Math.min(...steps)) return true;
  const known = [meter?.from ?? 0, firstNumber, lastNumber];
  return steps.length === 0 && min > 0 && known.filter((one) => isNear(Number(min), Number(one))).length > 1;
}

/** The ends and the peak of a summary show one restart at most. `step` is the last one of the meter. */
function seemsToRestartOften(summary: Summary, step = 0): boolean {
  const { firstMs, lastMs, firstNumber, lastNumber, min, sum, numbers } = summary;
  const max = Number(summary.max);
  if (isNear(max, Number(min))) return false;
  // A meter that is at its peak at both ends has rather had wrong readings.
  const endsAtPeak = [firstNumber, lastNumber].every((end) => end <= 0 || isNear(max, Number(end)));
  if (lastMs - firstMs >= hourMs) return !(endsAtPeak && isNear(max, sum / numbers));
  const isTooSlow = step > 0 && throttleFactorMax * step * numbers < max;
  return !endsAtPeak && !isTooSlow && sumFallen(summary) > 1.5 * max;
}
