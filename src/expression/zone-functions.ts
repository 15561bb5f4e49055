/** The functions that read a time in a time zone. Those of the library go through the local time of the machine, which has gaps and short days. */
import { BoundedMap } from '../base/collections/bounded-map.js';
import { timeToDate } from '../base/date-text.js';
import { zoneToOffsets } from '../base/time/zone-offsets.js';

/** Opening a zone takes long, and its name can come from an event. */
const openZones = new BoundedMap<string, (timeMs: number) => number>(64);

/** The milliseconds by which a zone is ahead of UTC at a time. Throws `RangeError` for an unknown zone. */
export function readOffsetMs(zone: string, timeMs: number): number {
  const offsetAt = openZones.get(zone) ?? zoneToOffsets(zone);
  openZones.set(zone, offsetAt);
  return offsetAt(timeMs);
}

/** Each gets a date whose UTC fields are those of the zone. */
const partReaders: Readonly<Record<string, (date: Date) => number>> = {
  getFullYear: (date) => date.getUTCFullYear(),
  getMonth: (date) => date.getUTCMonth(),
  getDate: (date) => date.getUTCDate(),
  getDayOfMonth: (date) => date.getUTCDate() - 1,
  getDayOfWeek: (date) => date.getUTCDay(),
  getDayOfYear: readDayOfYear,
  getHours: (date) => date.getUTCHours(),
  getMinutes: (date) => date.getUTCMinutes(),
  getSeconds: (date) => date.getUTCSeconds(),
};

function readDayOfYear(date: Date): number {
  const firstDayMs = timeToDate(date.getTime()).setUTCMonth(0, 1);
  return (date.getTime() - firstDayMs) / 86_400_000;
}

/** The library does not let its own methods be replaced, so calls are renamed to these. */
export const ownTimeMethods: readonly string[] = Object.keys(partReaders).map(toOwnName);

function toOwnName(name: string): string {
  return `${name}InZone`;
}

/** The name of our own method for a call with this number of arguments; `undefined` if that of the library is right. */
export function findOwnTimeMethod(name: string, count: number): string | undefined {
  const isLocal = count === 1 ? Object.hasOwn(partReaders, name) : count === 0 && name === 'getDayOfYear';
  return isLocal ? toOwnName(name) : undefined;
}

/** The methods by their signatures. */
export const timeMethods: readonly (readonly [signature: string, run: (date: Date, zone: string) => bigint])[] = [
  ['google.protobuf.Timestamp.getDayOfYearInZone(): int', (date) => BigInt(readDayOfYear(date))],
  ...Object.entries(partReaders).map(([name, read]) => {
    const run = (date: Date, zone: string): bigint => {
      // Only this method of the library takes an empty name for UTC.
      const offsetMs = zone === '' && name === 'getDayOfYear' ? 0 : readOffsetMs(zone, date.getTime());
      return BigInt(read(timeToDate(date.getTime() + offsetMs)));
    };
    return [`google.protobuf.Timestamp.${toOwnName(name)}(string): int`, run] as const;
  }),
];
