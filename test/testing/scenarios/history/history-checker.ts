/**
 * The checks of the `history` simulation scenario. A history is the time-series store of device data. A reading is a
 * value that was written to it, a point is one that a query returns, and a summary is an aggregate over a time range.
 */
import type { HistoryPoint } from '../../../../src/features/history/api.ts';

/** A report with the single property `n`. Each pair of device and time is unique. */
export interface SentReading {
  readonly device: string;
  readonly timeMs: number;
  readonly n: number;
  /** True if the write was acknowledged before the query began. */
  readonly isAcknowledged: boolean;
}

/** The results of querying a history for all devices and times. */
export interface SeenHistory {
  readonly points: readonly HistoryPoint[];
  /** Count and sum from the summaries of each device. Summaries are read from different blocks than the points. */
  readonly totals: ReadonlyMap<string, { readonly count: number; readonly sum: number }>;
  readonly devices: readonly string[];
}

/**
 * Checks query results against the readings that were sent:
 * - Each acknowledged reading appears exactly once, with its value, and no reading appears that was never sent.
 * - A removed device has no data.
 * - The summaries count each acknowledged reading once. With `isQuiet` (no writes in progress), they match the points
 *   exactly.
 */
export function findHistoryErrors(
  { sent, removed, isQuiet }: { sent: readonly SentReading[]; removed: ReadonlySet<string>; isQuiet: boolean },
  { points, totals, devices }: SeenHistory,
): string[] {
  const faults: string[] = [];
  const sentByKey = new Map(sent.map((reading) => [keyOf(reading), reading]));
  const seen = new Set<string>();
  for (const point of points) {
    const key = keyOf(point);
    if (seen.has(key)) faults.push(`${key} is there twice`);
    else if (sentByKey.get(key)?.n !== point.properties['n']) faults.push(`nobody has sent this value of ${key}`);
    seen.add(key);
  }
  for (const device of new Set([...sent.map((reading) => reading.device), ...totals.keys()])) {
    const sentByDevice = sent.filter((reading) => reading.device === device);
    const found = sentByDevice.filter((reading) => seen.has(keyOf(reading)));
    const { count, sum } = totals.get(device) ?? { count: 0, sum: 0 };
    if (removed.has(device)) {
      if (found.length + count > 0 || devices.includes(device)) faults.push(`the removed device ${device} is back`);
      continue;
    }
    if (sentByDevice.some(({ isAcknowledged }) => isAcknowledged) && !devices.includes(device)) {
      faults.push(`${device} is not listed`);
    }
    const missing = sentByDevice.filter((reading) => reading.isAcknowledged && !seen.has(keyOf(reading)));
    faults.push(...missing.map((reading) => `the acknowledged reading ${keyOf(reading)} is missing`));
    faults.push(...findTotalErrors(device, { count, sum }, isQuiet ? found : sentByDevice, isQuiet));
  }
  return faults;
}

/**
 * Checks the summaries of one device. They may include only readings of `possible`. With `isExact` they must include
 * all of them, otherwise the acknowledged ones.
 */
function findTotalErrors(
  device: string,
  { count, sum }: { count: number; sum: number },
  possible: readonly SentReading[],
  isExact: boolean,
): string[] {
  const required = possible.filter(({ isAcknowledged }) => isExact || isAcknowledged);
  if (count < required.length || sum < sumOf(required)) return [`the summaries of ${device} lack readings`];
  return count > possible.length || sum > sumOf(possible) ? [`the summaries of ${device} have too many readings`] : [];
}

function keyOf({ device, timeMs }: Pick<HistoryPoint, 'device' | 'timeMs'>): string {
  return `${device} at ${timeMs}`;
}

function sumOf(readings: readonly SentReading[]): number {
  return readings.reduce((sum, { n }) => sum + n, 0);
}
