import { isData } from '../../../base/data.ts';
import type { DeviceMessage } from '../api/device.ts';
import type { Envelope } from './session-client.ts';

/** For each message, how often each serialized report has occurred in it. This gives identical reports distinct ids. */
const counts = new WeakMap<Envelope, Map<string, number>>();

/**
 * Returns the id by which streams, rules and bridges deduplicate a report that a device has resent, or `undefined` if
 * the transport gave the message no id. One message can contain several reports. The id is derived from the content of
 * the report and not from its position, because the first attempt may have skipped other reports.
 */
export function findReportId(message: Envelope, decoded: DeviceMessage): string | undefined {
  if (message.id === undefined || !isData(decoded, 0)) return undefined;
  const text = JSON.stringify(decoded, (_key, value: unknown) => (typeof value === 'bigint' ? `${value}` : value));
  const seen = counts.get(message) ?? new Map<string, number>();
  const count = (seen.get(text) ?? 0) + 1;
  counts.set(message, seen.set(text, count));
  return `${message.id} ${count} ${text}`;
}
