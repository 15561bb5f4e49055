import { isData } from '../../../base/data.js';
import type { DeviceMessage, TransportMessage } from '../api/device.js';

/** How often each text has come in a message. */
const counts = new WeakMap<TransportMessage, Map<string, number>>();

/**
 * The id by which sinks know the repetition of a report, if its message has an id. It follows from the content and not from the place in the
 * message, because the first try may have left other reports out.
 */
export function findReportId(message: TransportMessage, decoded: DeviceMessage): string | undefined {
  if (message.id === undefined || !isData(decoded, 0)) return undefined;
  const text = JSON.stringify(decoded, (_key, value: unknown) => (typeof value === 'bigint' ? `${value}` : value));
  const seen = counts.get(message) ?? new Map<string, number>();
  const count = (seen.get(text) ?? 0) + 1;
  counts.set(message, seen.set(text, count));
  return `${message.id} ${count} ${text}`;
}
