import type { HistoryPoint } from '../../../features/history/api.js';

/** A report with the one reading `n`. No two have the same device and time. */
export interface SentReading {
  readonly device: string;
  readonly timeMs: number;
  readonly n: number;
  /** It was acknowledged before the question began. */
  readonly isAcknowledged: boolean;
}

/** What a history says about all devices and times. */
export interface SeenHistory {
  readonly points: readonly HistoryPoint[];
  /** For each device: what its summaries say. They come from other blocks than the points. */
  readonly totals: ReadonlyMap<string, { readonly count: number; readonly sum: number }>;
  readonly devices: readonly string[];
}

/**
 * Each acknowledged reading is there once with its value, and nothing that nobody has sent. A removed device has nothing. The summaries
 * have each acknowledged reading once, and with `isQuiet` exactly the points.
 */
export function findHistoryFaults(
  { sent, removed, isQuiet }: { sent: readonly SentReading[]; removed: ReadonlySet<string>; isQuiet: boolean },
  { points, totals, devices }: SeenHistory,
): string[] {
  const faults: string[] = [];
  const known = new Map(sent.map((reading) => [keyOf(reading), reading]));
  const seen = new Set<string>();
  for (const point of points) {
    const key = keyOf(point);
    if (seen.has(key)) faults.push(`${key} is there twice`);
    else if (known.get(key)?.n !== point.properties['n']) faults.push(`nobody has sent this value of ${key}`);
    seen.add(key);
  }
  for (const device of new Set([...sent.map((reading) => reading.device), ...totals.keys()])) {
    const own = sent.filter((reading) => reading.device === device);
    const found = own.filter((reading) => seen.has(keyOf(reading)));
    const { count, sum } = totals.get(device) ?? { count: 0, sum: 0 };
    if (removed.has(device)) {
      if (found.length + count > 0 || devices.includes(device)) faults.push(`the removed device ${device} is back`);
      continue;
    }
    if (own.some(({ isAcknowledged }) => isAcknowledged) && !devices.includes(device)) {
      faults.push(`${device} is not listed`);
    }
    const missing = own.filter((reading) => reading.isAcknowledged && !seen.has(keyOf(reading)));
    faults.push(...missing.map((reading) => `the acknowledged reading ${keyOf(reading)} is missing`));
    faults.push(...findTotalFaults(device, { count, sum }, isQuiet ? found : own, isQuiet));
  }
  return faults;
}

/** `possible` are the readings that the summaries may have. With `isExact` they must have all, else the acknowledged ones. */
function findTotalFaults(
  device: string,
  { count, sum }: { count: number; sum: number },
  possible: readonly SentReading[],
  isExact: boolean,
): string[] {
  const least = possible.filter(({ isAcknowledged }) => isExact || isAcknowledged);
  if (count < least.length || sum < sumOf(least)) return [`the summaries of ${device} lack readings`];
  return count > possible.length || sum > sumOf(possible) ? [`the summaries of ${device} have too many readings`] : [];
}

function keyOf({ device, timeMs }: Pick<HistoryPoint, 'device' | 'timeMs'>): string {
  return `${device} at ${timeMs}`;
}

function sumOf(readings: readonly SentReading[]): number {
  return readings.reduce((sum, { n }) => sum + n, 0);
}
