import { isUtf8 } from 'node:buffer';
import { toJson } from '../../../core/plain-json.js';
import { bytesToText } from '../../../core/text.js';

/** The value of an event for a person: JSON, or the text of a payload. */
export function valueToText(value: unknown): string {
  return value instanceof Uint8Array && isUtf8(value) ? `bytes ${bytesToText(value)}` : toJson(value);
}
