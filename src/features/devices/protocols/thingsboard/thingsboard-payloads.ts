import { isRecord } from '../../../../config/field-errors.ts';
import { findNumber } from '../../../../config/read-leaf.ts';
import { bytesToText } from '../../../../base/text.ts';
import { findIsoTimeMs } from '../../../../base/time/epoch.ts';
import type { DecodedItem, DeviceOrigin } from '../../api/device.ts';
import { findJson } from '../payloads.ts';

/** The fields of a JSON object. */
export type Body = Readonly<Record<string, unknown>>;

/** Maximum number of reports in one message. */
export const reportsMax = 10_000;

/**
 * Parses JSON leniently. ThingsBoard also accepts unquoted names and single-quoted strings, and its own examples use
 * them.
 */
export function findLooseJson(payload: Uint8Array): unknown {
  const text = bytesToText(payload);
  if (text === '') return {};
  const value = findJson(text);
  if (value !== undefined || text.length > 65_536 || !/^\s*[[{]/.test(text)) return value;
  // The closing quotes are optional, so an unclosed string is not scanned again from each later position.
  const quoted = text.replaceAll(/"(?:[^"\\]|\\.)*"?|'[^']*'?|[\w.+-]+/gs, (word) => {
    if (word.startsWith("'")) return JSON.stringify(word.slice(1, -1));
    return /^(?:["\d-]|(?:true|false|null)$)/.test(word) ? word : `"${word}"`;
  });
  return findJson(quoted);
}

/**
 * Converts telemetry to reports. Telemetry is an object of values, `{ ts, values }`, or a list of those. Returns
 * `undefined` for anything else.
 */
export function findReports(origin: DeviceOrigin, telemetry: unknown): readonly DecodedItem[] | undefined {
  const list: readonly unknown[] = Array.isArray(telemetry) ? telemetry : [telemetry];
  if (list.length > reportsMax || !list.every(isRecord)) return undefined;
  return list.map((item) => toReport(origin, item));
}

function toReport(origin: DeviceOrigin, item: Body): DecodedItem {
  const { ts, values } = item;
  if (ts === undefined || !isRecord(values)) return { kind: 'report', ...origin, properties: item };
  // The gateway treats 0 as a clock that was never set: it logs that, and uses the time of arrival.
  const timeMs = findNumber(ts) ?? (typeof ts === 'string' ? findIsoTimeMs(ts) : undefined) ?? 0;
  return { kind: 'report', ...origin, timeMs, properties: values };
}

/** Reads the keys of an attribute request: a list, or a comma-separated string. */
export function findKeys(keys: unknown): readonly string[] | undefined {
  if (typeof keys === 'string') return keys.split(',');
  return Array.isArray(keys) ? keys.filter((key) => typeof key === 'string') : undefined;
}

/** Returns the values with the given keys, or all values if `keys` is undefined. */
export function pickKeys(values: Body | undefined, keys: readonly string[] | undefined): Body {
  const requested = keys && new Set(keys);
  return Object.fromEntries(Object.entries(values ?? {}).filter(([name]) => requested?.has(name) !== false));
}
