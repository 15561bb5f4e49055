/**
 * The activity of a device: the latest value of each property, and a short log of connects, refusals and commands.
 * Parts of it can be in the device's record, on the node with its connection, and in backups. The functions here merge
 * such parts, and enforce the size limits of one device.
 */
import { mergeByPath } from '../../../base/value-paths.ts';
import type { DeviceLogEntry } from '../api.ts';
import { isOlderValue, type ReportOrder } from '../api/machine/report-order.ts';

/**
 * The latest value of a property. The code reads the tuple by index:
 *
 * - `[0]` the name of the property
 * - `[1]` the time of the value
 * - `[2]` the value
 * - `[3]` true if the value is partial: an object with only the fields that have changed since an earlier value
 * - `[4]` the position of its report among the device's reports, which decides which of two values is newer
 * - `[5]` for a value that is `null`, the value that it has replaced
 */
export type LastValue = [
  name: string,
  timeMs: number,
  value: unknown,
  isPartial?: boolean,
  order?: ReportOrder,
  /** An alarm cannot evaluate `null`, so the most recent number or short string before it is retained here. */
  replaced?: LastValue,
];

/** Creates a `LastValue`, omitting trailing items that have their default. */
export function toLastValue(
  name: string,
  value: unknown,
  isPartial: boolean,
  { timeMs, order }: { readonly timeMs: number; readonly order?: ReportOrder | undefined },
): LastValue {
  if (order !== undefined) return [name, timeMs, value, isPartial, order];
  return isPartial ? [name, timeMs, value, true] : [name, timeMs, value];
}

/** Returns the number of the newest connection through which any of the values arrived, or 0 if none is known. */
export function findLastConnection({ values }: Activity): number {
  // The first item of an order is the number of the connection.
  return values.reduce((last, { 4: order }) => Math.max(last, order?.[0] ?? 0), 0);
}

/**
 * A line of a device's log. `version` (index 0) orders the lines, and together with `node` (index 2) identifies one.
 */
export type LogLine = readonly [
  version: number,
  timeMs: number,
  node: string,
  kind: DeviceLogEntry['kind'],
  text: string,
];

/** The latest values and the log of a device, or a subset of them. */
export interface Activity {
  readonly values: readonly LastValue[];
  readonly log: readonly LogLine[];
}

/** The activity of a new device. */
export const noActivity: Activity = { values: [], log: [] };

/** Maximum number of properties that are stored per device. */
export const propertiesMax = 256;

/** Reason reported when the oldest values of a device are dropped. */
export const tooManyValuesMessage = `a device has at most ${propertiesMax} latest values, with 16 KiB together`;

/** Called with the reason when data is dropped because of a limit. */
export type OnDrop = (why: string) => void;

/**
 * Maximum number of log lines of each kind. The limit is per kind, so that many commands do not evict the last refusal.
 */
const linesPerKindMax = 8;
const valueSizeMax = 4096;
const valuesSizeMax = 16_384;
/** Size up to which a value counts as short: a number or a short string. */
const shortSize = 16;

/**
 * Merges two activities, within the limits. Idempotent. If two values have the same order, the one from `newer` wins.
 */
export function mergeActivity(older: Activity, newer: Activity, onDrop?: OnDrop): Activity {
  const byName = new Map(older.values.map((value) => [value[0], value]));
  for (const value of newer.values) byName.set(value[0], joinValues(byName.get(value[0]), value, onDrop));
  let sizeLeft = valuesSizeMax;
  // Sort by time, and keep the newest values that fit within the limits.
  const values = [...byName.values()]
    .toSorted((one, other) => other[1] - one[1])
    .filter(([name, , value], index) => index < propertiesMax && (sizeLeft -= name.length + sizeOf(value, 0)) >= 0);
  if (values.length < byName.size) onDrop?.(tooManyValuesMessage);
  return { values, log: newer.log.reduce((log, line) => addLine(log, line), older.log) };
}

/**
 * Updates `stored` from `merged` without letting it grow noticeably. A value is taken only if `stored` already has its
 * property, and if it is short or no larger than the stored value. New log lines are ignored. Calls `onDrop` if any
 * value is not taken.
 */
export function withoutGrowth(stored: Activity, merged: Activity, onDrop: () => void): Activity {
  const storedByName = new Map(stored.values.map((value) => [value[0], value]));
  const fitting = merged.values.filter(([name, , value]) => {
    const last = storedByName.get(name);
    return last !== undefined && sizeOf(value, 0) <= Math.max(shortSize, sizeOf(last[2], 0));
  });
  if (fitting.length < merged.values.length) onDrop();
  for (const value of fitting) storedByName.set(value[0], value);
  return { values: [...storedByName.values()], log: stored.log };
}

/** Checks whether all of these values fit within the limits of one device. */
export function isWithinLimits(values: readonly LastValue[]): boolean {
  let size = 0;
  for (const one of values) size += sizeOfValue(one[0], one[2]);
  return fitsLimits(values.length, size);
}

/** Like `isWithinLimits`, for a number of values and the sum of their `sizeOfValue`. */
export function fitsLimits(count: number, size: number): boolean {
  return count <= propertiesMax && size <= valuesSizeMax;
}

/** The size with which a property counts towards the limits. */
export function sizeOfValue(name: string, value: unknown): number {
  return name.length + sizeOf(value, 0);
}

/**
 * Returns the later of two values of a property, or `next` if neither is older. A partial value gets its other fields
 * from the earlier one.
 */
export function joinValues(last: LastValue | undefined, next: LastValue, onDrop?: OnDrop): LastValue {
  if (last === undefined) return next;
  // Compare by the order of the reports (`[4]`), or else by time (`[1]`).
  const [earlier, later] = isOlderValue(next[1], last[1], next[4], last[4]) ? [next, last] : [last, next];
  const [name, timeMs, laterValue, isPartial, order] = later;
  if (laterValue === null && order !== undefined) {
    const replaced = findReplaced(earlier, later);
    return replaced === undefined ? later : [name, timeMs, null, false, order, replaced];
  }
  if (isPartial !== true) return later;
  const merged = mergeByPath(earlier[2], laterValue);
  // If a device keeps adding new field names, the merged object outgrows the limit. Keep only the newest fields then,
  // because refusing the value would freeze the property for good.
  if (!isSmall(name, merged)) {
    onDrop?.(`${name.slice(0, 64)} has lost its earlier fields, because a latest value has at most 4 KiB`);
    return toLastValue(name, laterValue, false, { timeMs, order });
  }
  // The result is still partial if the earlier value was partial too.
  return toLastValue(name, merged, earlier[3] === true, { timeMs, order });
}

/**
 * Finds the last real value before a `null`, for index 5 of `LastValue`. Only a short value qualifies, so that it need
 * not count towards the size limits.
 */
function findReplaced(earlier: LastValue, { 5: replacedOfLater }: LastValue): LastValue | undefined {
  // If the earlier value is `null` too, use the value that it has replaced.
  const replacedOfEarlier = earlier[2] === null ? earlier[5] : earlier;
  const newest =
    replacedOfEarlier === undefined || replacedOfLater === undefined
      ? (replacedOfEarlier ?? replacedOfLater)
      : joinValues(replacedOfEarlier, replacedOfLater);
  return newest !== undefined && typeof newest[2] !== 'object' && sizeOf(newest[2], 0) <= shortSize
    ? newest
    : undefined;
}

/** Inserts a line in version order. If its kind is at the limit, the oldest line of that kind is evicted. */
export function addLine(log: readonly LogLine[], line: LogLine): readonly LogLine[] {
  if (log.some(([version, , node]) => version === line[0] && node === line[2])) return log;
  const all = [...log, line].toSorted((one, other) => one[0] - other[0]);
  const sameKind = all.filter((other) => other[3] === line[3]);
  return sameKind.length > linesPerKindMax ? all.filter((other) => other !== sameKind[0]) : all;
}

/** Checks whether a property is small enough to be stored. */
export function isSmall(name: string, value: unknown): boolean {
  return sizeOfValue(name, value) <= valueSizeMax;
}

/**
 * Estimates the heap bytes of a value, including its map entry. Objects are weighted higher: an empty one has size 8,
 * but takes 64 bytes.
 */
export function weighValue(last: LastValue | undefined): number {
  if (last === undefined) return 0;
  const { 0: name, 2: value, 5: replaced } = last;
  // A program may have mutated the value since it was checked, and an infinite size would corrupt every later sum.
  const size = Math.min(sizeOf(value, 0), valueSizeMax);
  return 128 + 2 * name.length + (typeof value === 'object' ? 8 : 2) * size + weighValue(replaced);
}

/** Estimates the size of a value in bytes. Stops counting above the limit. */
function sizeOf(value: unknown, depth: number): number {
  if (typeof value === 'string' || value instanceof Uint8Array) return value.length + 1;
  if (typeof value !== 'object' || value === null) return 8;
  if (depth > 16 || value instanceof Map || value instanceof Set) return Infinity;
  // Reject long lists early, because `for…in` enumerates all indexes before its first iteration.
  const isList = Array.isArray(value) || ArrayBuffer.isView(value);
  if (isList && Reflect.get(value, 'length') > valueSizeMax) return Infinity;
  let size = 8;
  for (const name in value) {
    size += name.length + sizeOf(Reflect.get(value, name), depth + 1);
    if (size > valueSizeMax) break;
  }
  return size;
}
