/**
 * Keeps the latest values of a device consistent with its history after `removeRange`. The device directory stores the
 * latest value of each property separately, so a deleted wrong reading would otherwise still be shown.
 *
 * A `LastValue` is the tuple `[name, timeMs, value, isPartial, order]`. When nodes merge two values of a property,
 * `order` decides which is newer. It is a tuple too:
 * - `[0]` is the serial number of the device's connection, or 0 if that is unknown.
 * - `[1]` is the position of the report within that connection. It is an integer, except in a replacement.
 * - `[2]` is the time at which the report arrived.
 * - `[3]` is the timestamp that the device sent, if any.
 */
import type { ReportOrder } from '../../devices/api/machine/report-order.ts';
import { hasFields, keyToPath } from '../../../base/value-paths.ts';
import { type LastValue, toLastValue } from '../../devices/api/device-attributes.ts';
import type { DeviceRange, NamedStore } from '../history-store.ts';
import { flattenReadings } from '../intake/flatten-readings.ts';
import type { Summary } from '../machine/summary.ts';
import type { QueryContext } from './choose-devices.ts';
import { nestReadings } from './nest-readings.ts';

/** For each path, the last reading before the deleted range. */
type EarlierReadings = ReadonlyMap<string, Pick<Summary, 'last' | 'lastMs'>>;

/**
 * Returns replacements for the latest values whose readings were deleted. Each has the last reading before the range,
 * or else no value.
 */
export async function correctLatest(
  { cancel }: QueryContext,
  store: NamedStore,
  { device, fromMs, toMs, properties }: DeviceRange,
  latest: readonly LastValue[],
): Promise<readonly LastValue[]> {
  // A path is deleted if it is one of `properties` or lies below one. Without `properties`, all paths are.
  const isDeleted = (path: string): boolean => properties?.some((one) => `${path}.`.startsWith(`${one}.`)) ?? true;
  const stale = latest.filter(
    (one) => toReadingMs(one) >= fromMs && toReadingMs(one) < toMs && listPaths(one).some(isDeleted),
  );
  const earlier = new Map<string, Summary>();
  if (stale.length > 0 && fromMs > 0) {
    const query = {
      devices: [device],
      properties,
      fromMs: 0,
      toMs: fromMs,
      startsMs: [0],
      aggregates: ['last'],
    } as const;
    for await (const items of store.open().summarize(query, cancel)) {
      for (const { property, summaries } of items) for (const summary of summaries) earlier.set(property, summary);
    }
  }
  return stale.map((one) => toReplacement(one, earlier, isDeleted));
}

/**
 * Builds the replacement of a deleted latest value. It sorts directly after that value, so that it wins on any node
 * that still has the value, and loses to a newer report.
 */
function toReplacement(stale: LastValue, earlier: EarlierReadings, isDeleted: (path: string) => boolean): LastValue {
  const [name, timeMs, value, , order] = stale;
  // Without a known connection, values are merged by `timeMs` alone. An earlier reading would then lose to the deleted
  // value, so the replacement omits the deleted fields, and gets a time just after the old one.
  const isOrdered = order !== undefined && order[0] > 0;
  // Rebuilds a possibly nested value, with each deleted field replaced by its earlier reading or omitted.
  const restore = (path: string, field: unknown): unknown => {
    if (hasFields(field)) {
      const fields = Object.entries(field)
        .map(([key, inner]) => [key, restore(`${path}.${keyToPath(key)}`, inner)] as const)
        .filter(([, inner]) => inner !== undefined);
      return fields.length === 0 ? undefined : Object.fromEntries(fields);
    }
    if (!isDeleted(path)) return field;
    const last = isOrdered ? earlier.get(path)?.last : undefined;
    // `nestReadings` converts a stored reading back to the form that it had in the report.
    return last === undefined ? undefined : nestReadings({ last })['last'];
  };
  const timesMs = listPaths(stale).map((path) =>
    isDeleted(path) ? (earlier.get(path)?.lastMs ?? 0) : toReadingMs(stale),
  );
  // The replacement gets the time of its newest field, or keeps the old time if no field is left.
  const ordering = isOrdered
    ? { timeMs: Math.max(...timesMs) || timeMs, order: toNextOrder(order) }
    : { timeMs: timeMs + 1 };
  return toLastValue(name, restore(keyToPath(name), value), false, ordering);
}

/**
 * Returns the time under which the history has stored a latest value. If the device sent a timestamp (`order[3]`), the
 * history uses it unchanged, whereas `timeMs` was rounded up and capped at the present.
 *
 * The exception is a value that is itself a replacement, which has a fractional position (`order[1]`). Its `order`
 * still has the timestamp of the deleted reading, so `timeMs` is the right time.
 */
function toReadingMs({ 1: timeMs, 4: order }: LastValue): number {
  return (Number.isInteger(order?.[1]) ? order?.[3] : undefined) ?? timeMs;
}

/**
 * Returns an order that sorts after this one, but before the next report of the connection: position 7 becomes 7.5, and
 * 7.5 becomes 7.75.
 */
function toNextOrder([connection, arrival, ...times]: ReportOrder): ReportOrder {
  return [connection, (arrival + Math.floor(arrival) + 1) / 2, ...times];
}

function listPaths([name, , value]: LastValue): readonly string[] {
  return Object.keys(flattenReadings({ [name]: value }).properties);
}
