/**
 * The daily usage of tenants, which `scalebus tenant usage` shows, for example for billing. Each node counts its own
 * rows, and a report merges those of all nodes.
 */
import { createTraffic, type Traffic } from '../../../cluster/access/usage-meter.ts';
import { timeToText } from '../../../base/date-text.ts';

/** The usage of one tenant on one day. */
export interface UsageRow extends Readonly<Traffic> {
  readonly tenant: string;
  /** The day in UTC, such as `2026-01-31`. */
  readonly day: string;
  /** The day's peak number of devices in the whole cluster. */
  readonly devices: number;
  /** The day's peak storage in the whole cluster. */
  readonly storageBytes: number;
}

/** The fields that are summed when rows are merged. */
const sums = ['messagesIn', 'bytesIn', 'messagesOut', 'bytesOut', 'connections', 'connectedSeconds'] as const;
/** The fields that are merged by taking the maximum, because each measurement already covers all nodes. */
const peaks = ['devices', 'storageBytes'] as const;

/** The numeric fields of a row, in column order. */
export const figureNames: readonly ((typeof sums)[number] | (typeof peaks)[number])[] = [...sums, ...peaks];

/** A subset of the numeric fields of a row. */
export type Figures = Partial<Pick<UsageRow, (typeof figureNames)[number]>>;

/**
 * Number of past days that a node retains for each tenant, in addition to today. It covers more than a quarter of a
 * year. All rows are held in memory.
 */
export const usageDaysMax = 100;

/** Returns the UTC day of a time, optionally moved back by `daysBefore`. */
export function toDay(timeMs: number, daysBefore = 0): string {
  return timeToText(timeMs - daysBefore * 86_400_000).slice(0, 10);
}

/** Creates a row with zero usage. */
export function createRow(tenant: string, day: string): UsageRow {
  return { tenant, day, ...createTraffic(), devices: 0, storageBytes: 0 };
}

/** Returns `row` merged with the figures of another node or period. */
export function addFigures(row: UsageRow, more: Figures): UsageRow {
  const next = { ...row };
  for (const name of sums) next[name] += more[name] ?? 0;
  for (const name of peaks) next[name] = Math.max(next[name], more[name] ?? 0);
  return next;
}

/** Merges rows into one for each tenant and day, sorted by tenant and day. Rounds `connectedSeconds`. */
export function mergeRows(rows: readonly UsageRow[]): readonly UsageRow[] {
  const merged = new Map<string, UsageRow>();
  for (const row of rows) {
    const key = `${row.tenant} ${row.day}`;
    const existing = merged.get(key);
    merged.set(key, existing === undefined ? row : addFigures(existing, row));
  }
  return [...merged]
    .toSorted(([left], [right]) => (left < right ? -1 : 1))
    .map(([, row]) => Object.assign({}, row, { connectedSeconds: Math.round(row.connectedSeconds) }));
}

/** Converts rows to a table with a header row. No cell needs quoting in CSV. */
export function usageToCells(rows: readonly UsageRow[]): readonly (readonly string[])[] {
  const columns = ['tenant', 'day', ...figureNames] as const;
  return [columns, ...rows.map((row) => columns.map((name) => String(row[name])))];
}
