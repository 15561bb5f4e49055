import { durationToText } from '../../../config/units.ts';
import { timeToText } from '../../../base/date-text.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { toName } from '../../devices/api/device-names.ts';
import type { HistoryPoint, HistoryValue } from '../api.ts';
import type { NamedStore } from '../history-store.ts';
import { flattenPath } from '../intake/flatten-readings.ts';
import {
  findStorable,
  isStorablePath,
  isStorableTime,
  isTooHeavy,
  isValue,
  readingLimits,
  tooHeavyMessage,
} from '../intake/reading-limits.ts';

/**
 * Validates a point (the readings of one device at one time) that was given to a history's `write`, and normalizes it
 * for the stores. Throws `invalid-value`.
 */
export function checkPoint(input: unknown): HistoryPoint {
  const device = toName(readField(input, 'device'));
  const [timeMs, properties] = [readField(input, 'timeMs'), readField(input, 'properties')];
  if (typeof timeMs !== 'number' || !isStorableTime(timeMs)) {
    throw invalid(`give whole milliseconds between the years 1970 and 2200 as timeMs, not ${describeGiven(timeMs)}`);
  }
  if (isTooHeavy(properties)) throw invalid(tooHeavyMessage);
  const fields = hasFields(properties) ? Object.entries(properties) : [];
  const readings = fields.length > readingLimits.readingsMax ? [] : toReadings(fields);
  if (readings.length === 0 || readings.length > readingLimits.readingsMax) {
    throw invalid(`give an object with 1 to ${readingLimits.readingsMax} readings as properties`);
  }
  return { device, timeMs, properties: Object.fromEntries(readings) };
}

/** Throws `invalid-value` if the point is older than the retention of the history. */
export function checkAge({ timeMs }: HistoryPoint, { name, keepMs }: NamedStore, nowMs: number): void {
  if (timeMs >= nowMs - keepMs) return;
  const retention = `history ${name} keeps readings for ${durationToText(keepMs)}`;
  throw invalid(`${timeToText(timeMs)} is too old, because ${retention}: give it a longer keep`);
}

/** Estimates the length of a point as JSON, in characters. */
export function weighPoint({ device, properties }: HistoryPoint): number {
  let weight = device.length + 50;
  for (const path in properties) {
    const value = properties[path];
    weight += path.length + (typeof value === 'string' ? value.length + 6 : 20);
  }
  return weight;
}

/**
 * Flattens the properties of a point. Its keys are already paths; nested objects and lists are flattened as in a
 * report. Stops once the limit on readings is exceeded.
 */
function toReadings(fields: readonly (readonly [string, unknown])[]): [string, HistoryValue][] {
  const readings: [string, HistoryValue][] = [];
  for (const [path, value] of fields) {
    if (readings.length > readingLimits.readingsMax) break;
    if (!isStorablePath(path)) {
      throw invalid(`give a path of 1 to ${readingLimits.pathLengthMax} characters, not ${describeGiven(path)}`);
    }
    if (typeof value !== 'object') {
      readings.push(checkReading(path, value));
      continue;
    }
    const { properties, dropReason: why } = flattenPath(path, value);
    if (why !== undefined) throw invalid(why);
    readings.push(...Object.entries(properties));
  }
  return readings;
}

function checkReading(path: string, value: unknown): [string, HistoryValue] {
  const stored = isValue(value) ? findStorable(value) : undefined;
  if (stored !== undefined) return [path, stored];
  const expected = `a finite number, an integer of 64 bits, true, false, or a string of at most ${readingLimits.textBytesMax} bytes`;
  throw invalid(`${path}: give ${expected}, not ${describeGiven(value)}`);
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message, { ran: false });
}
