import { base64ToBytes } from '../../../core/base64.js';
import { readField } from '../../../core/errors.js';
import { bytesToText } from '../../../core/text.js';

/** The value of an alarm in words, if its JSON is hard to read: the state of a device, or a payload that is a text. */
export function findValueText(value: unknown): string | undefined {
  return findStateText(value) ?? findPayloadText(value);
}

/** The other fields of an event of `/device-state` are of no use to the reader. */
function findStateText(value: unknown): string | undefined {
  const [device, state, sinceMs, reason] = ['device', 'state', 'sinceMs', 'reason'].map((name) =>
    readField(value, name),
  );
  if (typeof device !== 'string' || typeof state !== 'string' || typeof sinceMs !== 'number') return undefined;
  return typeof reason === 'string' ? `${state} (${reason})` : state;
}

/** Bytes that have come as JSON are `{ base64 }`. */
function findPayloadText(value: unknown): string | undefined {
  const base64 = readField(value, 'base64');
  const isEncoded = typeof base64 === 'string' && base64.length % 4 === 0 && /^[A-Za-z\d+/]+={0,2}$/.test(base64);
  const bytes = isEncoded && Object.keys(value ?? {}).length === 1 ? base64ToBytes(base64) : value;
  if (!(bytes instanceof Uint8Array) || bytes.length === 0) return undefined;
  const text = bytesToText(bytes).replaceAll(/\s+/g, ' ');
  return /[\p{Cc}\uFFFD]/u.test(text) ? undefined : text;
}
