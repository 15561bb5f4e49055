import { Cron } from 'croner';
import { expectedOf } from '../../../config/field-errors.ts';
import { isDate } from '../../../base/data.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { isLongInteger } from '../../../base/parse-json.ts';
import { findEpochMs, withoutZoneName } from '../../../base/time/epoch.ts';
import type { RuleField, RuleValue } from '../api.ts';
import { ruleFields } from '../options.ts';

/** Reads `timeZone` and returns the canonical name of the zone. The default is UTC. */
export function readTimeZone(field: RuleField | undefined): string {
  const what = expectedOf(ruleFields.shape.timeZone);
  const timeZone = field?.literal(what) ?? '';
  if (timeZone === '') return 'UTC';
  try {
    return new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone;
  } catch {
    field?.refuse(what, JSON.stringify(timeZone));
    return 'UTC';
  }
}

/** Reads the cron expression `at`. The returned function gives the first scheduled time after `afterMs`. */
export function readSchedule(field: RuleField, timezone: string): (afterMs: number) => number {
  const what = expectedOf(ruleFields.shape.at);
  const text = field.literal(what).trim();
  let cron: Cron | undefined;
  const nextAt = (afterMs: number): number => {
    // In the hour that repeats when daylight saving time ends, the cron library returns times of the first occurrence,
    // which may not be after `afterMs`.
    for (let fromMs = afterMs; ; fromMs += 60_000) {
      const nextMs = cron?.nextRun(toDate(fromMs))?.getTime() ?? Infinity;
      if (nextMs > afterMs) return nextMs;
    }
  };
  if (text === '') return nextAt;
  try {
    cron = new Cron(text, { sloppyRanges: true, ...(timezone === 'UTC' ? { utcOffset: 0 } : { timezone }) });
    if (nextAt(0) === Infinity) field.refuse(what, 'a day that never comes');
  } catch (error) {
    field.refuse(what, errorText(error));
  }
  return nextAt;
}

/** Wraps the `time` expression of a rule, and converts its result to milliseconds since 1970. */
export function toEventTime(timeOf: RuleValue): RuleValue<number> {
  return (message) => {
    const given = timeOf(message);
    const rawTime = typeof given === 'string' ? withoutZoneName(given) : given;
    // A date string must have a zone offset, or the result would depend on the time zone of the node.
    const time =
      typeof rawTime === 'string' && /^\d{4}-.{12,24}(?:Z|[+-]\d\d:?\d\d)$/.test(rawTime) ? toDate(rawTime) : rawTime;
    const timeMs = typeof time === 'object' && time !== null && isDate(time) ? time.getTime() : timestampToMs(time);
    if (typeof timeMs === 'number' && timeMs >= 0) return Math.floor(timeMs);
    throw new ClusterError(
      'handler-failed',
      'time needs milliseconds since 1970, or a string such as 2026-01-05T10:00:00Z',
    );
  };
}

function toDate(time: number | string): Date {
  // oxlint-disable-next-line no-restricted-globals -- a date is a value here and not the time
  return new Date(time);
}

/**
 * Converts a numeric timestamp to milliseconds. A number that is not a plausible date in any unit, such as the uptime
 * of a device, is taken as milliseconds.
 */
function timestampToMs(count: unknown): number | undefined {
  if (typeof count === 'number') return findEpochMs(count) ?? count;
  return typeof count === 'string' && isLongInteger(count) ? findEpochMs(Number(count)) : undefined;
}
