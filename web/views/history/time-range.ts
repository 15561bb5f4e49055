/**
 * Time ranges of the console's charts: parsing, zooming and shifting them. A *range* is the pair of strings in the URL,
 * and a *span* is the same interval resolved to timestamps. A *period* is the length of the time bucket that one point
 * of a chart aggregates.
 */
import type { Span } from '../../ui/chart-lines.ts';

/**
 * A time range as written in the URL. `from` is a date or a duration before now, and `to` is a date or empty for now.
 */
export interface TimeRange {
  readonly from: string;
  readonly to: string;
}

const unitsMs: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const spanMsMin = 10_000;
const periodsMax = 400;
const periods = '1s 2s 5s 10s 15s 30s 1m 2m 5m 10m 15m 30m 1h 2h 3h 6h 12h day week month'.split(' ');
const calendarPeriodLengths: Readonly<Record<string, string>> = { day: '1d', week: '7d', month: '30d' };

/** Parses a duration such as `5m`. `day`, `week` and `month` count as 1, 7 and 30 days. */
export function findLengthMs(text: string): number | undefined {
  const [, count, unit = ''] = /^(\d{1,9})([smhd])$/.exec(calendarPeriodLengths[text] ?? text) ?? [];
  return count === undefined ? undefined : Number(count) * (unitsMs[unit] ?? 0);
}

/** Resolves a range to timestamps. Returns `undefined` if it cannot be parsed, or does not begin before its end. */
export function findSpan({ from, to }: TimeRange, nowMs: number): Span | undefined {
  const agoMs = findLengthMs(from);
  const fromMs = Math.max(0, agoMs === undefined ? Date.parse(from) : nowMs - agoMs);
  const toMs = to === '' ? nowMs : Date.parse(to);
  return fromMs < toMs ? { fromMs, toMs } : undefined;
}

function timeToParameter(ms: number): string {
  return new Date(Math.max(0, Math.round(ms / 1000) * 1000)).toISOString().replace('.000', '');
}

/** Converts a span to an absolute range in whole seconds. A short span is widened, so that it has several periods. */
export function spanToRange({ fromMs, toMs }: Span): TimeRange {
  const paddingMs = Math.max(0, spanMsMin - (toMs - fromMs)) / 2;
  return { from: timeToParameter(fromMs - paddingMs), to: timeToParameter(toMs + paddingMs) };
}

/** A way to zoom or shift a range. */
export type Move = 'in' | 'out' | 'earlier' | 'later';

/** Shift of the start and of the end for each move, as a fraction of the range's length. */
const moves = { in: [0.25, -0.25], out: [-0.5, 0.5], earlier: [-0.5, -0.5], later: [0.5, 0.5] } as const;

/**
 * Halves, doubles or shifts a range. A range that reaches the present becomes relative to now, so that it keeps the
 * newest values in view.
 */
export function moveRange(range: TimeRange, move: Move, nowMs: number): TimeRange {
  const span = findSpan(range, nowMs);
  if (span === undefined) return range;
  const [fromMs, toMs] = [span.fromMs, span.toMs].map(
    (ms, boundIndex) => ms + (moves[move][boundIndex] ?? 0) * (span.toMs - span.fromMs),
  );
  const moved = { fromMs: fromMs ?? 0, toMs: toMs ?? 0 };
  // A range that ends in the past stays absolute, except that zooming into a range that ends now keeps that end.
  if (moved.toMs < nowMs && !(move === 'in' && range.to === '')) return spanToRange(moved);
  const lengthMs = Math.round(Math.min(nowMs, Math.max(spanMsMin, moved.toMs - moved.fromMs)) / 1000) * 1000;
  // Uses the largest unit that divides the length, but writes one day as `24h`.
  const [unit, unitMs] = Object.entries(unitsMs).findLast(
    ([name, ms]) => lengthMs % ms === 0 && (name !== 'd' || lengthMs > ms),
  ) ?? ['s', 1000];
  return { from: `${lengthMs / unitMs}${unit}`, to: '' };
}

/**
 * Returns the finest period that a chart can show. For times before `hourlyOnlyBeforeMs`, the history has only hourly
 * summaries.
 */
export function choosePeriod({ fromMs, toMs }: Span, hourlyOnlyBeforeMs = 0): string {
  const periodMsMin = Math.max((toMs - fromMs) / periodsMax, fromMs < hourlyOnlyBeforeMs ? 3_600_000 : 0);
  return periods.find((period) => (findLengthMs(period) ?? 0) >= periodMsMin) ?? 'month';
}

/** Formats a time as the value of a `datetime-local` input. */
export function toLocalInput(ms: number): string {
  return new Date(ms).toLocaleString('sv').replace(' ', 'T');
}
