import { isBytes } from '../../../base/data.ts';
import { findJsonError, isJsonString } from '../../../base/json-data.ts';
import { parseJson } from '../../../base/parse-json.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import type { Decoded, DecodedItem, DeviceFault } from '../api/device.ts';
import { isJsonTooDense } from '../../../base/json-size.ts';

/** Max length of a product, device or event name. Bus topics are limited in length. */
export const nameLengthMax = 128;

/** Whether a value can be the name of a product, device or event. */
export function isName(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && value.length <= nameLengthMax;
}

/** Creates the error for an invalid payload or command input. */
export function payloadError(why: string): DeviceFault {
  return { fault: 'payload-invalid', why };
}

/**
 * Parses JSON. Returns `undefined` if it is invalid, has too many objects, or is nested too deeply for the code that
 * reads it later.
 */
export function findJson(text: string): unknown {
  // Many devices send plain words. Rule them out first, because an exception is slow.
  if (!/^\s*(?:[-\d"[{]|true|false|null)/.test(text) || isJsonTooDense(text)) return undefined;
  try {
    return parseJson(text, 32);
  } catch {
    // The caller decides whether a payload that is not JSON is an error.
    return undefined;
  }
}

/** Like `findJson`, for a payload. An empty payload counts as an empty object. */
export function findJsonBody(payload: Uint8Array): unknown {
  return payload.length === 0 ? {} : findJson(bytesToText(payload));
}

/**
 * Encodes a payload. Bytes and strings are sent unchanged, `null` and `undefined` as an empty payload, and anything
 * else as JSON.
 */
export function valueToPayload(value: unknown): Uint8Array | DeviceFault {
  if (isBytes(value)) return value;
  if (value === undefined || value === null || typeof value === 'string') return textToBytes(value ?? '');
  const error = findJsonError(value, isJsonString);
  return error === undefined
    ? textToBytes(JSON.stringify(value))
    : payloadError(`${error.path || 'input'}: ${error.why}`);
}

/**
 * Builds the result for a message that was only partly readable: the decoded items, followed by one error for the rest.
 *
 * A result is either a list of items or an error. To return both, the error is wrapped in a `more` item, whose `read`
 * the gateway calls after it has handled the items before it. The error comes last, because it would otherwise hide the
 * outcome of those items, such as that their device is not authorized.
 */
export function withErrors(
  items: readonly DecodedItem[],
  errors: readonly string[],
  from: Pick<DeviceFault, 'sender'>,
): Decoded {
  const [first] = errors;
  if (first === undefined) return items;
  const error = {
    ...payloadError(errors.length === 1 ? first : `${errors.length} items are unreadable; ${first}`),
    ...from,
  };
  return items.length === 0 ? error : [...items, { kind: 'more', read: () => error }];
}
