import { textToTime, timeToDate } from '../date-text.ts';

/**
 * Converts a Unix time in seconds, milliseconds, microseconds or nanoseconds to milliseconds. The magnitude determines
 * the unit, because the ranges do not overlap between September 2001 and the year 5138. Returns `undefined` for other
 * numbers, such as the time of a clock that was never set.
 */
export function findEpochMs(count: number): number | undefined {
  if (count >= 1e12 && count < 1e14) return count;
  if (count >= 1e9 && count < 1e11) return Math.round(count * 1000);
  if (count >= 1e15 && count < 1e17) return Math.floor(count / 1000);
  // A double cannot hold nanoseconds exactly and may be slightly below the millisecond, so round to microseconds first.
  return count >= 1e18 && count < 1e20 ? Math.floor(Math.round(count / 1000) / 1000) : undefined;
}

const isoTime = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:?\d\d)?)?$/i;

/** Converts an ISO 8601 time, with a fraction of any length, to Unix milliseconds. A time without a zone is UTC. */
export function findIsoTimeMs(text: string): number | undefined {
  const [, day, time = '00:00', zone = 'Z'] = isoTime.exec(text) ?? [];
  // JavaScript reads the 30th of February as a day in March.
  const dayMs = day === undefined ? undefined : textToTime(day);
  if (dayMs === undefined || timeToDate(dayMs).getUTCDate() !== Number(day?.slice(8))) return undefined;
  return textToTime(`${day}T${time.slice(0, 12)}${zone}`);
}

/** Removes the zone and calendar that follow the offset in the string of a `Temporal.ZonedDateTime`. */
export function withoutZoneName(text: string): string {
  return text.endsWith(']') ? text.slice(0, text.indexOf('[')) : text;
}
