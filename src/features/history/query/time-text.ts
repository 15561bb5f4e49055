import { isDate } from '../../../base/data.ts';
import { textToTime } from '../../../base/date-text.ts';
import { optionError } from '../../../base/option-checks.ts';
import { type Offsets, zoneToOffsets } from '../../../base/time/zone-offsets.ts';

/** A date and time of day, as parsed from a string. */
export interface WrittenTime {
  /** The date and time, interpreted as UTC. */
  readonly clockMs: number;
  /** The offset from UTC. Undefined if the string has none. */
  readonly offsetMs: number | undefined;
}

const yearFirst = /^(?<year>\d{4})[-/.](?<month>\d\d?)[-/.](?<day>\d\d?)(?<rest>.*)$/;
const dayFirst = /^(?<day>\d\d?)\.(?<month>\d\d?)\.(?<year>\d{4})(?<rest>.*)$/;
const timeOfDay = /^(?:T|,? )(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)? ?(?:(Z|UTC)|([+-])(\d\d)(?::?([0-5]\d))?)?$/i;

/**
 * Parses `2026-01-31T08:00Z` and similar formats. Returns `undefined` for anything else, including ambiguous dates such
 * as `01/02/2026`.
 */
export function findWrittenTime(text: string): WrittenTime | undefined {
  const { year, month = '', day = '', rest = '' } = (yearFirst.exec(text) ?? dayFirst.exec(text))?.groups ?? {};
  const clock = timeOfDay.exec(rest === '' ? 'T0:00' : rest);
  if (year === undefined || clock === null) return undefined;
  const date = `${year}-${month.padStart(2, '0')}-${day.padStart(2, '0')}`;
  const clockMs = textToTime(`${date}T${toIsoClock(clock)}Z`);
  if (clockMs === undefined || Number(day) > countDays(Number(year), Number(month))) return undefined;
  // The groups from index 5 on are the zone: `Z` or `UTC`, or a sign, hours and minutes.
  return { clockMs, offsetMs: findOffsetMs(clock.slice(5)) };
}

/** The time of a `Date`; `undefined` for all other values. */
export function findDateMs(value: unknown): number | undefined {
  return typeof value === 'object' && value !== null && isDate(value) ? value.valueOf() : undefined;
}

/** Returns the offset function of a time zone. Throws `invalid-options` for an unknown name. */
export function openZone(zone: string): Offsets {
  try {
    return zoneToOffsets(zone);
  } catch {
    // The runtime's error adds nothing: it only says that the name is unknown.
    throw optionError('zone', 'give a name such as Europe/Berlin or UTC', zone);
  }
}

function toIsoClock([, hour = '', minute = '', second = '00', fraction = '']: readonly (string | undefined)[]): string {
  return `${hour.padStart(2, '0')}:${minute}:${second}.${fraction.padEnd(3, '0').slice(0, 3)}`;
}

function findOffsetMs([utc, sign, hours, minutes = '0']: readonly (string | undefined)[]): number | undefined {
  if (sign === undefined) return utc === undefined ? undefined : 0;
  return Number(`${sign}1`) * (Number(hours) * 60 + Number(minutes)) * 60_000;
}

function countDays(year: number, month: number): number {
  if (month !== 2) return [4, 6, 9, 11].includes(month) ? 30 : 31;
  return year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0) ? 29 : 28;
}
