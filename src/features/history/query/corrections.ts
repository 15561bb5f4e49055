/**
 * Corrects a device history: deletes wrong readings, and moves the readings of one device to another. These operations
 * are validated here, and not in the stores.
 */
import { fields } from '../../../config/kinds.ts';
import { read } from '../../../config/read.ts';
import { timeToText } from '../../../base/date-text.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { moveOptions, removeRangeOptions } from '../method-options.ts';
import { toName } from '../../devices/api/device-names.ts';
import type { HistoryCorrected } from '../api.ts';
import type { DeviceRange, NamedStore } from '../history-store.ts';
import { readingLimits } from '../intake/reading-limits.ts';
import { replacedMarker } from '../machine/summary.ts';
import { type DeviceCriteria, type QueryContext, chooseStores, productOf, requireDevices } from './choose-devices.ts';
import { correctLatest } from './correct-latest.ts';
import { callerShape, readRange, readTime, type TimeRange } from './query-fields.ts';

/** The number of readings in a range, and the times of the first and the last. */
interface Extent {
  readings: number;
  firstMs: number;
  lastMs: number;
  /** The properties that have numbers. */
  readonly counted: Set<string>;
  /** The properties whose last reading is `replacedMarker`, for example after a failed move. */
  readonly marked: Set<string>;
}

const rangeFields = fields({ ...callerShape, ...removeRangeOptions.shape });
const moveFields = fields({ ...callerShape, ...moveOptions.shape });
const allTime = { fromMs: 0, toMs: readingLimits.timeMsMax, properties: undefined };

/** Implements `History.removeRange`. */
export async function removeRange(input: unknown, context: QueryContext, nowMs: number): Promise<HistoryCorrected> {
  const request = read(rangeFields, input ?? {}, { ownerName: 'removeRange' });
  const device = toName(request.device);
  // Both ends must be explicit, so that the default range of a query never decides what is deleted.
  const boundCount = [request.from, request.to].filter((end) => end !== undefined).length;
  if (boundCount !== (request.time === undefined ? 2 : 0)) {
    throw invalidOptions('give both from and to, or the time of one reading');
  }
  const times = request.time === undefined ? readRange(request, nowMs) : toMoment(request.time, request.zone, nowMs);
  const range = { device, ...times, properties: request.properties };
  const store = await chooseStore(context, request, [device]);
  const { readings } = await measure(context, store, range);
  if (request.dryRun) return { readings };
  // Delete even if no readings were counted. The store may lag, and an hourly summary that overlaps the range is
  // counted only if its first reading is inside it.
  await store.open().removeRange(range, context.cancel);
  // Also correct the device's latest values, which are stored separately. Skip that for a history that no longer
  // records the product, because the latest values did not come from it.
  if (context.stores.find(productOf(device))?.name === store.name) {
    await context.changeLatest?.(device, (latest) => correctLatest(context, store, range, latest));
  }
  return { readings };
}

/**
 * Implements `History.move`, which moves the history of `device` to `target`. The readings of the two must not overlap
 * in time, unless `merge` is set and `meters` is empty. `meters` names properties that count upwards. Each gets a
 * `replacedMarker` reading between the two devices' readings, so that the jump from one counter to the other does not
 * count as consumption.
 */
export async function move(input: unknown, context: QueryContext): Promise<HistoryCorrected> {
  const request = read(moveFields, input ?? {}, { ownerName: 'move' });
  const [device, target] = [toName(request.device), toName(request.target)];
  if (device === target) throw invalidOptions(`give another device than ${device} as the target`);
  const store = await chooseStore(context, request, [device, target]);
  const sourceExtent = { device, ...(await measure(context, store, { ...allTime, device })) };
  const targetExtent = { device: target, ...(await measure(context, store, { ...allTime, device: target })) };
  const [earlier, later] =
    targetExtent.firstMs < sourceExtent.firstMs ? [targetExtent, sourceExtent] : [sourceExtent, targetExtent];
  const { meters, merge, dryRun } = request;
  const markerMs = earlier.lastMs + 1;
  // With `meters`, the marker needs a free millisecond between the readings of the two devices. Without, the readings
  // only must not overlap, unless `merge` allows that.
  if (meters.length > 0 ? later.firstMs <= markerMs : later.firstMs < markerMs && !merge) {
    const both = `from ${timeToText(later.firstMs)} to ${timeToText(Math.min(sourceExtent.lastMs, targetExtent.lastMs))}`;
    const remedy = `delete those of one device${meters.length > 0 ? '' : ', or give merge to mix them'}`;
    throw invalidOptions(`${device} and ${target} both have readings ${both}: ${remedy}`);
  }
  const unknownMeter = meters.find((meter) => !earlier.counted.has(meter));
  if (unknownMeter !== undefined) {
    throw invalidOptions(`meters: ${earlier.device} has no numbers of a property ${unknownMeter}`);
  }
  if (dryRun) return { readings: sourceExtent.readings };
  const unmarked = meters.filter((meter) => !earlier.marked.has(meter));
  if (unmarked.length > 0 && sourceExtent.readings > 0) {
    const marks = Object.fromEntries(unmarked.map((meter) => [meter, replacedMarker]));
    await store.open().write([{ device: earlier.device, timeMs: markerMs, properties: marks }], context.cancel);
  }
  await store.open().move(device, target, context.cancel);
  return { readings: sourceExtent.readings };
}

function toMoment(time: unknown, zoneName: string, nowMs: number): TimeRange {
  const fromMs = readTime('time', time, zoneName, nowMs);
  return { fromMs, toMs: fromMs + 1 };
}

/** Checks the caller's access to the devices, and returns the single store that has them all. */
async function chooseStore(
  context: QueryContext,
  request: DeviceCriteria,
  devices: readonly string[],
): Promise<NamedStore> {
  await requireDevices(context, request.scope, devices);
  const [store, second] = chooseStores(context.stores, { ...request, devices });
  if (store !== undefined && second === undefined && devices.every((one) => findTenant(one) === store.tenant)) {
    return store;
  }
  throw invalidOptions(`no one history has ${devices.join(' and ')}: export the readings, and import them`);
}

/** Counts a device's readings in a range. Without any, `firstMs` is `Infinity`, so that nothing overlaps them. */
async function measure(
  { cancel }: QueryContext,
  store: NamedStore,
  { device, ...range }: DeviceRange,
): Promise<Extent> {
  const extent: Extent = { readings: 0, firstMs: Infinity, lastMs: -Infinity, counted: new Set(), marked: new Set() };
  const { fromMs, toMs } = range;
  if (fromMs === toMs) return extent;
  const query = { ...range, devices: [device], startsMs: [fromMs], aggregates: ['count', 'last'] } as const;
  const completeness = await store.open().catchUp({ fromMs, toMs }, cancel, [device]);
  for await (const items of store.open().summarize(query, cancel, completeness)) {
    for (const { property, summaries } of items) {
      for (const { count, numbers, firstMs, lastMs, last } of summaries) {
        extent.readings += count;
        extent.firstMs = Math.min(extent.firstMs, firstMs);
        extent.lastMs = Math.max(extent.lastMs, lastMs);
        if (numbers > 0) extent.counted.add(property);
        if (last === replacedMarker) extent.marked.add(property);
      }
    }
  }
  return extent;
}

function invalidOptions(message: string): ClusterError {
  return new ClusterError('invalid-options', message, { ran: false });
}
