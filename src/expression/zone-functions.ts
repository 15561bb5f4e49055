/**
 * CEL methods that read the parts of a time in a time zone. They replace those of cel-js, which convert through the
 * machine's local time and so give wrong results around its daylight saving changes.
 */
import { BoundedMap } from '../base/collections/bounded-map.ts';
import { timeToDate } from '../base/date-text.ts';
import { zoneToOffsets } from '../base/time/zone-offsets.ts';

/**
 * Cache of the offset function of each zone. Loading a zone is slow, and the cache is bounded because the name can come
 * from an event.
 */
const offsetsByZone = new BoundedMap<string, (timeMs: number) => number>(64);

/**
 * Returns the milliseconds by which a zone is ahead of UTC at a given time. Throws `RangeError` for an unknown zone.
 */
export function readOffsetMs(zone: string, timeMs: number): number {
  const offsetAt = offsetsByZone.get(zone) ?? zoneToOffsets(zone);
  offsetsByZone.set(zone, offsetAt);
  return offsetAt(timeMs);
}

/**
 * The implementation of each method. It receives a date that is shifted so that its UTC fields show the time in the
 * zone.
 */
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

/** Internal names to which calls are rewritten, because cel-js does not allow its own methods to be replaced. */
export const ownTimeMethods: readonly string[] = Object.keys(partReaders).map(toInternalName);

function toInternalName(name: string): string {
  return `${name}InZone`;
}

/**
 * Returns the name of the replacement for a call with `count` arguments, or `undefined` if the method of cel-js is
 * correct.
 */
export function findOwnTimeMethod(name: string, count: number): string | undefined {
  const dependsOnLocalZone = count === 1 ? Object.hasOwn(partReaders, name) : count === 0 && name === 'getDayOfYear';
  return dependsOnLocalZone ? toInternalName(name) : undefined;
}

/** The replacement methods with their CEL signatures. */
export const timeMethods: readonly (readonly [signature: string, run: (date: Date, zone: string) => bigint])[] = [
  ['google.protobuf.Timestamp.getDayOfYearInZone(): int', (date) => BigInt(readDayOfYear(date))],
  ...Object.entries(partReaders).map(([name, read]) => {
    const run = (date: Date, zone: string): bigint => {
      // In cel-js, only this method treats an empty zone name as UTC.
      const offsetMs = zone === '' && name === 'getDayOfYear' ? 0 : readOffsetMs(zone, date.getTime());
      return BigInt(read(timeToDate(date.getTime() + offsetMs)));
    };
    return [`google.protobuf.Timestamp.${toInternalName(name)}(string): int`, run] as const;
  }),
];
