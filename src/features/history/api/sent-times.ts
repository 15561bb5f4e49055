/** Converts the times of a history query to strings and numbers, which every transport and release can carry. */
import { findGivenDurationMs, findTimeMs } from '../../../config/units.ts';

/**
 * A string stays, because the node reads it in the query's time zone, or as a duration before its own "now". So does
 * an invalid value, which the node refuses.
 */
export function toSentTime(value: unknown): unknown {
  if (typeof value !== 'object') return value;
  const ms = findGivenDurationMs(value);
  if (ms === undefined) return findTimeMs(value) ?? value;
  // As a period, `1d` is a day of the calendar, while `24h` is not.
  return JSON.stringify(value) === '"P1D"' ? '1d' : `${ms}ms`;
}
