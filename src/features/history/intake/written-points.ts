/**
 * Encodes and validates the points that programs give to a history's `write`. A point has the readings of one device at
 * one time. The embedded store first appends them to its inbox, the stream in which incoming data waits to be stored.
 * At an edge, a remote node that sends its data to a hub cluster, each record has the points of one device.
 */
import { readField } from '../../../base/errors.ts';
import { busRootOf, findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { topicSegment } from '../../../base/topic.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { HistoryPoint } from '../api.ts';
import { findStorable, isStorablePath, isStorableTime, isValue } from './reading-limits.ts';

const deviceLengthMax = 8192;
/**
 * Maximum number of points plus readings in one record, which is processed without yielding. `write` puts at most half
 * as many into one.
 */
const recordPartsMax = 32_768;

/** An inbox record with points of one device. */
export interface DeviceRecord {
  readonly topic: string;
  readonly value: { readonly points: readonly Omit<HistoryPoint, 'device'>[] };
}

/**
 * Converts points to the records that an edge stores. Only the topic names the device, because a hub applies an edge's
 * permissions and prefix to topics.
 */
export function toDeviceRecords(points: readonly HistoryPoint[]): readonly DeviceRecord[] {
  const byDevice = new Map<string, Omit<HistoryPoint, 'device'>[]>();
  for (const { device, ...point } of points) {
    if (byDevice.get(device)?.push(point) === undefined) byDevice.set(device, [point]);
  }
  return Array.from(byDevice, ([device, devicePoints]) => ({
    topic: topicOf(device),
    value: { points: devicePoints },
  }));
}

/**
 * Returns the points in the value of a `DeviceRecord`, or `undefined` if any cannot be stored or there are too many.
 */
export function findDevicePoints(device: string, rawPoints: unknown): readonly HistoryPoint[] | undefined {
  if (!Array.isArray(rawPoints) || hasTooManyParts(rawPoints) || !rawPoints.every(hasFields)) return undefined;
  const points = rawPoints.map(({ timeMs, properties }) => ({ device, timeMs, properties }));
  return points.every(isPoint) ? points : undefined;
}

function hasTooManyParts(points: readonly unknown[]): boolean {
  let partsLeft = recordPartsMax - points.length;
  for (let at = 0; at < points.length && partsLeft >= 0; at += 1) {
    const properties = readField(points[at], 'properties');
    if (hasFields(properties)) partsLeft -= Object.keys(properties).length;
  }
  return partsLeft < 0;
}

/**
 * Validates a point from the inbox. `write` only stores valid points, but a user can append anything to the stream, and
 * an invalid point would fail every flush.
 */
export function isPoint(value: unknown): value is HistoryPoint {
  if (!hasFields(value)) return false;
  const { device, timeMs, properties } = value;
  if (typeof device !== 'string' || device.length > deviceLengthMax || !hasFields(properties)) return false;
  for (const path in properties) {
    const reading = properties[path];
    if (!isStorablePath(path) || !isValue(reading) || findStorable(reading) === undefined) return false;
  }
  return typeof timeMs === 'number' && isStorableTime(timeMs);
}

/**
 * Builds the topic of a device's records. `device` is `product/id`, and `toOwnName` removes the tenant's prefix from
 * the product, because the root of the topic already names the tenant.
 */
function topicOf(device: string): string {
  const slash = device.indexOf('/');
  const [product, id] = [device.slice(0, slash), device.slice(slash + 1)];
  const root = busRootOf(findTenant(product));
  return `${root}/scalebus/history/${topicSegment(toOwnName(product))}/${topicSegment(id)}/points`;
}
