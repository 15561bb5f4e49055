import { createTraffic, type Traffic } from '../../../cluster/access/usage-meter.js';
import { timeToText } from '../../../base/date-text.js';

/** What a tenant has used on one day. */
export interface UsageRow extends Readonly<Traffic> {
  readonly tenant: string;
  /** In UTC, such as `2026-01-31`. */
  readonly day: string;
  /** The highest measurement of the day, for the whole cluster. */
  readonly devices: number;
  /** Like `devices`. */
  readonly storageBytes: number;
}

/** The figures of a row that add up. */
const sums = ['messagesIn', 'bytesIn', 'messagesOut', 'bytesOut', 'connections', 'connectedSeconds'] as const;
/** Each measurement covers all nodes, so the highest one counts. */
const peaks = ['devices', 'storageBytes'] as const;

/** The figures of a row, in the order of the columns. */
export const figureNames: readonly ((typeof sums)[number] | (typeof peaks)[number])[] = [...sums, ...peaks];

/** Some figures of a row. */
export type Figures = Partial<Pick<UsageRow, (typeof figureNames)[number]>>;

/** A node keeps this many days of each tenant besides the present one, which is more than a quarter of a year. They are all in its memory. */
export const usageDaysMax = 100;

/** The day in UTC of a time, or one that is some days earlier. */
export function toDay(timeMs: number, daysBefore = 0): string {
  return timeToText(timeMs - daysBefore * 86_400_000).slice(0, 10);
}

/** A row without any use. */
export function createRow(tenant: string, day: string): UsageRow {
  return { tenant, day, ...createTraffic(), devices: 0, storageBytes: 0 };
}

/** A row together with the figures of another node or time. */
export function addFigures(row: UsageRow, more: Figures): UsageRow {
  const next = { ...row };
  for (const name of sums) next[name] += more[name] ?? 0;
  for (const name of peaks) next[name] = Math.max(next[name], more[name] ?? 0);
  return next;
}

/** One row for each tenant and day, sorted by these, with whole seconds. */
export function mergeRows(rows: readonly UsageRow[]): readonly UsageRow[] {
  const merged = new Map<string, UsageRow>();
  for (const row of rows) {
    const key = `${row.tenant} ${row.day}`;
    const known = merged.get(key);
    merged.set(key, known === undefined ? row : addFigures(known, row));
  }
  return [...merged]
    .toSorted(([left], [right]) => (left < right ? -1 : 1))
    .map(([, row]) => Object.assign({}, row, { connectedSeconds: Math.round(row.connectedSeconds) }));
}

/** The names of the columns, and then the cells of each row. No cell needs quotes in CSV. */
export function usageToCells(rows: readonly UsageRow[]): readonly (readonly string[])[] {
  const columns = ['tenant', 'day', ...figureNames] as const;
  return [columns, ...rows.map((row) => columns.map((name) => String(row[name])))];
}
