import { ClusterError } from '../../../base/errors.ts';

/**
 * Limits on the cost of one aggregate query of a history, so that no query exhausts the memory or the CPU of a node. A
 * result has one value for each period (time bucket), series (a property of a device or of a group) and aggregate (such
 * as `mean`).
 */
export const historyLimits = {
  /** Periods of a fixed length. Enough for a month of minutes. */
  periodsMax: 50_000,
  /**
   * Days, weeks or months, enough for ten years of days. Each needs the offset of the time zone, which is slow to
   * compute.
   */
  calendarPeriodsMax: 4000,
  /** Maximum of the number of series multiplied by the number of aggregates. */
  seriesMax: 100_000,
  /** Maximum number of values in a result: periods multiplied by series and by aggregates. */
  valuesMax: 1_000_000,
  /** Bytes of readings and hourly summaries that the embedded store reads. */
  scanBytesMax: 268_435_456,
  /**
   * Single readings that are read for time-weighted aggregates and percentiles. Beyond the limit, summaries give an
   * estimate, and the result has a note.
   */
  singleReadingsMax: 5_000_000,
  /**
   * Single readings that are read for meters that fall. The limit is lower, because `increase` is also requested for
   * properties that are not meters.
   */
  meterReadingsMax: 1_000_000,
  /**
   * Maximum of the number of readings multiplied by the number of percentiles. The readings are sorted synchronously.
   */
  percentileReadingsMax: 500_000,
  /** Total characters of the strings in a result. At three bytes each, the result still fits into a message. */
  textLengthMax: 10_000_000,
} as const;

/** The size of a query result. */
export interface ResultCost {
  readonly periods: number;
  readonly series: number;
  readonly aggregates: number;
}

/**
 * Throws `too-large` if a result has too many series or values. With `callerValuesMax`, the caller can lower the limit
 * on values.
 */
export function checkResultCost({ periods, series, aggregates }: ResultCost, callerValuesMax = Infinity): void {
  const { seriesMax } = historyLimits;
  const valuesMax = Math.min(historyLimits.valuesMax, callerValuesMax);
  const fewerSeries = 'select fewer devices or properties, or group the devices with `by`';
  if (series * aggregates > seriesMax) {
    throw new ClusterError(
      'too-large',
      `the result has at least ${series} series, and the limit for ${aggregates === 1 ? 'one aggregate' : `${aggregates} aggregates`} is ${Math.floor(seriesMax / aggregates)}: ${fewerSeries}`,
    );
  }
  const values = periods * series * aggregates;
  if (values <= valuesMax) return;
  const size = `${values} values (periods: ${periods}, series: ${series}, aggregates: ${aggregates})`;
  const fewerPeriods = periods > 1 ? 'choose a longer `every` or a shorter range, ' : '';
  throw new ClusterError(
    'too-large',
    `the result has at least ${size}, and the limit is ${valuesMax}: ${fewerPeriods}${fewerSeries}`,
  );
}

/** Throws `too-large` if the strings of a result are too long in total. */
export function checkStringLength(length: number): void {
  const { textLengthMax } = historyLimits;
  if (length <= textLengthMax) return;
  const remedy = 'choose a longer `every`, or select fewer devices or properties';
  throw new ClusterError(
    'too-large',
    `the strings in the response have more than ${textLengthMax} characters: ${remedy}`,
  );
}

/** Throws `too-large` if percentiles need too many readings. */
export function checkPercentileReadings(readings: number): void {
  const { percentileReadingsMax } = historyLimits;
  if (readings <= percentileReadingsMax) return;
  const remedy = 'select fewer devices or properties, or a shorter range';
  throw new ClusterError(
    'too-large',
    `the readings times the percentiles are more than ${percentileReadingsMax}: ${remedy}`,
  );
}

/** The bytes that a query would read. */
export interface ScanCost {
  readonly readingBytes: number;
  readonly hourBytes: number;
}

/** Throws `too-large` if a query would read too many bytes. */
export function checkScanCost({ readingBytes, hourBytes }: ScanCost): void {
  const { scanBytesMax } = historyLimits;
  if (readingBytes + hourBytes <= scanBytesMax) return;
  const size = `${Math.ceil((readingBytes + hourBytes) / 2 ** 20)} MiB, and the limit is ${scanBytesMax / 2 ** 20} MiB`;
  const hint =
    readingBytes > hourBytes
      ? '. Periods that begin at full hours of UTC need only the hourly summaries, which are smaller'
      : '';
  throw new ClusterError('too-large', `the query would read ${size}: select fewer devices or a shorter range${hint}`);
}
