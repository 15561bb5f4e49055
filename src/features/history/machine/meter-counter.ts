/**
 * Computes the consumption of a meter for history queries. A meter is a device property that counts upwards, such as
 * the kWh of an electricity meter. A step is its rise from one reading to the next. A meter is "steady" after a long
 * run of positive readings without a fall.
 *
 * A summary has the statistics of consecutive readings, but not the readings themselves. Its `count` counts all
 * readings, and `numbers` the numeric ones. Its `increase` is a naive consumption that takes every fall for a restart
 * at 0.
 */
import { applyReading, isNear, type Meter, undoWrongReadings } from '../api/machine/meter.ts';
import { hourMs } from './periods.ts';
import { type Amounts, periodOf, type Periods } from './series-results.ts';
import { falls, isRising, SteadyRun, stepsRemembered, sumFallen } from './steady-run.ts';
import { meterStep, replacedMarker, type Summary } from './summary.ts';

/** Factor by which a meter may speed up within an hour, compared with its previous steps. */
const speedUpFactorMax = 10;
/**
 * A restarted meter is expected to have counted at most this many times its last step before its first reading. A
 * higher first reading is a "high restart".
 */
const restartStepsMax = 100;

/**
 * Computes the `increase` aggregate of one meter: its consumption in each period. `SeriesCalculator` feeds it single
 * readings and summaries in time order, including some from before and after the range.
 *
 * A fall can be noise, a restart at 0, or a wrong reading, and often only a later reading shows which. `applyReading`
 * counts each reading provisionally, and `undoWrongReadings` reports what has turned out to be wrong. That amount is
 * subtracted from the periods in which it was counted.
 *
 * Once the meter is steady (see `SteadyRun`), earlier readings no longer affect the result, so queries for adjacent
 * ranges add up. A summary that contains a fall hides the order of its readings, so it usually gives only an estimate.
 */
export class MeterCounter {
  readonly #periods: Periods;
  readonly #increase: Amounts;
  readonly #run = new SteadyRun();
  /**
   * State of the heuristics in `applyReading` and `undoWrongReadings`. It is undefined before the first number, and
   * after `replacedMarker`, the reading that marks the replacement of a meter. Its fields are:
   * - `from`: the baseline from which the next step is counted.
   * - `step` and `earlierStep`: the last two steps.
   * - `before`: the reading before the last step.
   * - `total`: the last reading before a presumed restart.
   */
  #meter: Meter | undefined;
  /** `#meter.from` with full precision, which a long integer loses as a `number`. */
  #exactBaseline: number | bigint = 0;
  /** Number of rises since the meter became steady. */
  #steadySteps = 0;
  /** Whether the meter has been steady before the range, and after it. */
  readonly #wasSteady = { before: false, after: false };
  /** Number of restarts in the range whose first reading was far above 0. */
  #highRestarts = 0;
  /** Whether the latest restart is counted in `#highRestarts`, so that it can be subtracted if it is undone. */
  #isLastRestartHigh = false;

  constructor(periods: Periods, increase: Amounts) {
    this.#periods = periods;
    this.#increase = increase;
  }

  /**
   * True if a fall was counted as a restart with an implausibly high first reading. A sum of meters falls like that
   * when one of them is missing.
   */
  get hasHighRestart(): boolean {
    return this.#highRestarts > 0;
  }

  /** Whether the meter was steady on this side of the range, so that readings further out cannot change the result. */
  wasSteady(side: 'before' | 'after'): boolean {
    return this.#wasSteady[side];
  }

  /**
   * Adds a summary, which may be that of a single reading. Calls must be in time order. Returns false if the result is
   * only an estimate.
   */
  add(summary: Summary): boolean {
    if (summary.first === replacedMarker) this.#meter = undefined;
    const isExact = summary.numbers === 0 || this.#addNumbers(summary);
    if (summary.last === replacedMarker) this.#meter = undefined;
    return isExact;
  }

  #addNumbers(summary: Summary): boolean {
    const { count, numbers: numericCount, firstNumber, lastNumber, firstMs, lastMs, increase } = summary;
    const hasFallen = falls(summary);
    // The summary's own `increase` needs no correction for a boolean, or if its fall comes from a replaced meter. A
    // summary does not say that directly, so infer it: there is a string among the readings, which may be the marker,
    // and `increase` is below the last number. Had the fall been counted as a restart at 0, `increase` would be at
    // least that number.
    if (isBooleanSeries(summary) || (hasFallen && count > numericCount && increase < lastNumber)) {
      this.#addNaiveIncrease(summary);
      return true;
    }
    if (hasFallen) this.#estimate(summary);
    else {
      this.#addReading(firstMs, firstNumber);
      if (numericCount > 1) this.#addReading(lastMs, lastNumber, numericCount - 1);
    }
    if (!isRising(summary)) this.#run.end();
    return !hasFallen;
  }

  /**
   * Estimates the increase of a summary that contains a fall, by replaying a plausible sequence of its known numbers.
   * If the meter may have restarted, that is first, maximum and last. Otherwise the maximum may be a spike, and is left
   * out.
   */
  #estimate(summary: Summary): void {
    const { firstNumber, lastNumber, min, max, firstMs, lastMs } = summary;
    const cannotHaveRestarted = staysHigh(summary, this.#meter);
    if (!cannotHaveRestarted && seemsToRestartOften(summary, this.#meter?.step)) {
      this.#addNaiveIncrease(summary);
      return;
    }
    this.#addReading(firstMs, firstNumber);
    if (!cannotHaveRestarted) this.#addReading(firstMs, max);
    // If neither the first nor the last number is near the minimum, both may be spikes.
    else if ([firstNumber, lastNumber].every((end) => !isNear(Number(end), Number(min)))) {
      this.#addReading(firstMs, min);
    }
    this.#addReading(lastMs, lastNumber);
  }

  /** Adds the stored `increase` of a summary without correcting it, and resets the fall detection. */
  #addNaiveIncrease(summary: Summary): void {
    const { firstMs, firstNumber, lastNumber, increase } = summary;
    const period = periodOf(this.#periods, firstMs);
    if (isBooleanSeries(summary) && this.#meter !== undefined) {
      this.#increase.add(period, meterStep(this.#exactBaseline, firstNumber));
    } else this.#addReading(firstMs, firstNumber);
    this.#increase.add(period, increase);
    this.#resetMeter(lastNumber);
  }

  #resetMeter(number: number | bigint): void {
    this.#meter = {
      from: Number(number),
      step: undefined,
      total: undefined,
      before: undefined,
      earlierStep: undefined,
    };
    this.#exactBaseline = number;
    this.#run.end();
  }

  /** Processes a reading. With `count`, it is the last of that many non-decreasing readings. */
  #addReading(timeMs: number, number: number | bigint, count = 1): void {
    const period = periodOf(this.#periods, timeMs);
    const meter = this.#meter;
    if (meter === undefined) {
      this.#resetMeter(number);
      this.#run.add(number);
      this.#increase.add(period, 0);
      return;
    }
    this.#forgetPastIfSteady(meter, period, number);
    this.#run.add(number, count);
    const reading = Number(number);
    const { total: readingBeforeRestart } = meter;
    this.#increase.subtractLatest(undoWrongReadings(meter, reading));
    // If `undoWrongReadings` has found that the last restart was only a wrong reading, it no longer counts as a high
    // restart.
    if (readingBeforeRestart !== meter.total && this.#isLastRestartHigh) this.#highRestarts -= 1;
    // Follow the baseline if `undoWrongReadings` has rolled it back.
    if (meter.from !== Number(this.#exactBaseline)) this.#exactBaseline = meter.from;
    const consumption = applyReading(meter, reading);
    const hasRisen = number >= this.#exactBaseline;
    this.#increase.add(period, hasRisen ? meterStep(this.#exactBaseline, number) : consumption);
    if (hasRisen || consumption !== 0) this.#exactBaseline = number;
    // A fall that counts as consumption is a restart.
    if (!hasRisen && consumption !== 0) this.#noteRestart(meter, period);
  }

  #noteRestart({ from: firstReading, step: lastStep = 0 }: Meter, period: number): void {
    const isInRange = period >= 0 && period < this.#periods.startsMs.length;
    this.#isLastRestartHigh = isInRange && lastStep > 0 && firstReading > restartStepsMax * lastStep;
    this.#highRestarts += Number(this.#isLastRestartHigh);
  }

  /**
   * If the meter is steady, discards the state that could still revise earlier readings, and counts from its last
   * reading. Also notes whether that happened before or after the range: `period` is -1 for a time before it, and
   * equals the number of periods for a time after it.
   */
  #forgetPastIfSteady(meter: Meter, period: number, number: number | bigint): void {
    const { last } = this.#run;
    if (!this.#run.isSteadyAt(number)) {
      this.#steadySteps = 0;
      return;
    }
    if (meter.from !== Number(last)) meter.before = undefined;
    [meter.from, meter.total, this.#exactBaseline] = [Number(last), undefined, last];
    if (number <= last) return;
    this.#steadySteps += 1;
    if (period < 0 && this.#steadySteps >= stepsRemembered) this.#wasSteady.before = true;
    if (period === this.#periods.startsMs.length) this.#wasSteady.after = true;
  }
}

/**
 * Finds the summaries that the caller should replace by finer data, because `MeterCounter` needs their single readings:
 * - those in which the meter falls or rises from 0,
 * - the last ones before that in which it rises, because the size of the preceding steps classifies a fall,
 * - those in which it rises afterwards, until it is steady again,
 * - those with a string, which may be `replacedMarker`.
 */
export function findAmbiguous(all: readonly Summary[]): Set<Summary> {
  const summaries = all.filter((summary) => summary.numbers > 0 && !isBooleanSeries(summary));
  const ambiguous = new Set(all.filter(({ count, numbers }) => count > numbers && summaries.length > 0));
  const run = new SteadyRun();
  // The latest summaries with steps, which become ambiguous if a fall follows.
  let rising: Summary[] = [];
  let isUnsteadyAfterFall = false;
  for (const [at, summary] of summaries.entries()) {
    const { firstNumber, min, max } = summary;
    if (firstNumber < (summaries[at - 1]?.lastNumber ?? firstNumber) || !isRising(summary)) {
      for (const one of rising) ambiguous.add(one);
      [rising, isUnsteadyAfterFall] = [[], true];
    } else if (run.isSteadyAt(firstNumber)) isUnsteadyAfterFall = false;
    if (min < max && isUnsteadyAfterFall) ambiguous.add(summary);
    else if (min < max && rising.push(summary) > stepsRemembered) rising.shift();
    run.addSummary(summary);
  }
  return ambiguous;
}

/**
 * Whether the series is boolean. Unlike the 0 of a meter, `false` is never a missing reading, so the increase is the
 * number of changes to `true`.
 */
export function isBooleanSeries({ last }: Summary): boolean {
  return typeof last === 'boolean';
}

/**
 * Whether the minimum of a summary is too high for a restart. The smaller of the last two steps is used, because one
 * may be the jump to a spike.
 */
function staysHigh({ firstNumber, lastNumber, min }: Summary, meter: Meter | undefined): boolean {
  const start = Math.min(meter?.from ?? Infinity, Number(firstNumber));
  // A meter that ends far below its start may have restarted, however small its last steps were.
  if (lastNumber > 0 && lastNumber < start && !isNear(start, Number(lastNumber))) return false;
  const steps = [meter?.step ?? 0, meter?.earlierStep ?? 0].filter((step) => step > 0);
  if (min > speedUpFactorMax * Math.min(...steps)) return true;
  const nearbyReadings = [meter?.from ?? 0, firstNumber, lastNumber];
  // Without any known step, a positive minimum is no restart if at least two of these readings are close to it.
  return steps.length === 0 && min > 0 && nearbyReadings.filter((one) => isNear(Number(min), Number(one))).length > 1;
}

/**
 * Whether a summary probably contains several restarts, while its first, maximum and last numbers can show only one.
 * `step` is the meter's last step.
 */
function seemsToRestartOften(summary: Summary, step = 0): boolean {
  const { firstMs, lastMs, firstNumber, lastNumber, min, sum, numbers } = summary;
  const max = Number(summary.max);
  if (isNear(max, Number(min))) return false;
  // If the meter is at its peak at both ends, wrong readings are more likely than restarts.
  const endsAtPeak = [firstNumber, lastNumber].every((end) => end <= 0 || isNear(max, Number(end)));
  // For a summary of an hour or more, assume several restarts unless both its ends and its mean are near the peak.
  if (lastMs - firstMs >= hourMs) return !(endsAtPeak && isNear(max, sum / numbers));
  // A meter that cannot reach the peak within these readings has not restarted several times. Otherwise it has, if the
  // values from which it fell add up to clearly more than one peak.
  const isTooSlow = step > 0 && speedUpFactorMax * step * numbers < max;
  return !endsAtPeak && !isTooSlow && sumFallen(summary) > 1.5 * max;
}
