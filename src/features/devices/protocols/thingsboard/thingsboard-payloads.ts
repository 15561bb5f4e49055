import { isRecord } from '../../../../config/faults.js';
import { findNumber } from '../../../../config/read-leaf.js';
import { bytesToText } from '../../../../base/text.js';
import { findIsoTimeMs } from '../../../../base/time/epoch.js';
import type { DecodedItem, DeviceOrigin } from '../../api/device.js';
import { findJson } from '../payloads.js';

/** The fields of a JSON object. */
export type Body = Readonly<Record<string, unknown>>;

/** Reports in one message. */
export const reportsMax = 10_000;

/** ThingsBoard also takes names without quotes and texts in single ones, and its own examples are written like that. */
export function findLooseJson(payload: Uint8Array): unknown {
  const text = bytesToText(payload);
  if (text === '') return {};
  const value = findJson(text);
  if (value !== undefined || text.length > 65_536 || !/^\s*[[{]/.test(text)) return value;
  // Each choice ends without a closing quote too, so no character is read twice.
  const quoted = text.replaceAll(/"(?:[^"\\]|\\.)*"?|'[^']*'?|[\w.+-]+/gs, (word) => {
    if (word.startsWith("'")) return JSON.stringify(word.slice(1, -1));
    return /^(?:["\d-]|(?:true|false|null)$)/.test(word) ? word : `"${word}"`;
  });
  return findJson(quoted);
}

/** Telemetry is an object of values, `{ ts, values }`, or a list of those. `undefined` if it is something else. */
export function findReports(origin: DeviceOrigin, telemetry: unknown): readonly DecodedItem[] | undefined {
  const list: readonly unknown[] = Array.isArray(telemetry) ? telemetry : [telemetry];
  if (list.length > reportsMax || !list.every(isRecord)) return undefined;
  return list.map((item) => toReport(origin, item));
}

function toReport(origin: DeviceOrigin, item: Body): DecodedItem {
  const { ts, values } = item;
  if (ts === undefined || !isRecord(values)) return { kind: 'report', ...origin, properties: item };
  // The gateway takes 0 for a clock that was never set: it logs that, and uses the time of arrival.
  const timeMs = findNumber(ts) ?? (typeof ts === 'string' ? findIsoTimeMs(ts) : undefined) ?? 0;
  return { kind: 'report', ...origin, timeMs, properties: values };
}

/** The names in a request for attributes: a list, or a text with commas. */
export function findKeys(keys: unknown): readonly string[] | undefined {
  if (typeof keys === 'string') return keys.split(',');
  return Array.isArray(keys) ? keys.filter((key) => typeof key === 'string') : undefined;
}

/** The values with these names; all of them without names. */
export function pickKeys(values: Body | undefined, keys: readonly string[] | undefined): Body {
  const wanted = keys && new Set(keys);
  return Object.fromEntries(Object.entries(values ?? {}).filter(([name]) => wanted?.has(name) !== false));
}
