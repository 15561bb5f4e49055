import { isBytes, isDate } from '../../../base/data.js';
import { findJsonFault } from '../../../base/json-data.js';
import { parseJson } from '../../../base/parse-json.js';
import { bytesToText, textToBytes } from '../../../base/text.js';
import type { Decoded, DecodedItem, DeviceFault } from '../api/device.js';
import { isJsonTooDense } from '../../../base/json-size.js';

/** Longest product, device or event name. Bus topics are limited in length. */
export const nameLengthMax = 128;

/** Whether a value can be the name of a product, device or event. */
export function isName(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && value.length <= nameLengthMax;
}

/** The fault for a payload or input that cannot be used. */
export function payloadFault(why: string): DeviceFault {
  return { fault: 'payload-invalid', why };
}

/** The value of JSON text. `undefined` if it is no JSON, has too many objects, or is nested too deeply for the code that reads it later. */
export function findJson(text: string): unknown {
  // Many devices send words, and an exception is slow.
  if (!/^\s*(?:[-\d"[{]|true|false|null)/.test(text) || isJsonTooDense(text)) return undefined;
  try {
    return parseJson(text, 32);
  } catch {
    // The caller decides whether other text is a fault.
    return undefined;
  }
}

/** The same for a payload. An empty one counts as an empty object. */
export function findJsonBody(payload: Uint8Array): unknown {
  return payload.length === 0 ? {} : findJson(bytesToText(payload));
}

/** Bytes and text stay as they are, no value is an empty payload, and the rest is JSON. */
export function valueToPayload(value: unknown): Uint8Array | DeviceFault {
  if (isBytes(value)) return value;
  if (value === undefined || value === null || typeof value === 'string') return textToBytes(value ?? '');
  const fault = findJsonFault(value, isDate);
  return fault === undefined
    ? textToBytes(JSON.stringify(value))
    : payloadFault(`${fault.path || 'input'}: ${fault.why}`);
}

/** The readable items of a list, and one fault for the others. The fault comes last, so that it hides no refusal of a device. */
export function withFaults(
  items: readonly DecodedItem[],
  faults: readonly string[],
  from: Pick<DeviceFault, 'sender'>,
): Decoded {
  const [first] = faults;
  if (first === undefined) return items;
  const fault = {
    ...payloadFault(faults.length === 1 ? first : `${faults.length} items are unreadable; ${first}`),
    ...from,
  };
  return items.length === 0 ? fault : [...items, { kind: 'more', read: () => fault }];
}
