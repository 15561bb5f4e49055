import { ClusterError } from '../../base/errors.ts';
import { findJsonError } from '../../base/json-data.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { Codec } from './api.ts';
import { dataError, malformed, toEncodable } from './data-codec.ts';
import { losesDigits, parseExactJson } from '../../base/parse-json.ts';
import { toJson } from '../../base/plain-json.ts';

/**
 * JSON, for people and other programs. It carries strings, finite numbers, booleans, null, arrays and plain objects.
 */
export const jsonCodec: Codec = {
  name: 'application/json',
  encode(value: unknown): Uint8Array {
    try {
      if (findJsonError(value) === undefined) return textToBytes(JSON.stringify(value));
      const data = toEncodable(value);
      const problem = findJsonError(data);
      if (problem !== undefined) throw dataError(problem);
      return textToBytes(JSON.stringify(data));
    } catch (error) {
      // A getter of the value threw.
      throw ClusterError.from(error, 'invalid-value');
    }
  },
  decode: (bytes) => decodeWith(JSON.parse, bytes),
};

/**
 * The JSON codec for external RSocket programs. It encodes like the HTTP API, and decodes an integer as a string if a
 * number would change its digits.
 */
export const foreignJsonCodec: Codec = {
  name: jsonCodec.name,
  encode(value: unknown): Uint8Array {
    try {
      // The check costs less than the replacer of `toJson`.
      const text = findJsonError(value) === undefined ? JSON.stringify(value) : toJson(toEncodable(value));
      return textToBytes(text);
    } catch (error) {
      throw ClusterError.from(error, 'invalid-value');
    }
  },
  decode: (bytes) => decodeWith((text) => parseExactJson(text, undefined, losesDigits), bytes),
};

function decodeWith(parse: (text: string) => unknown, bytes: Uint8Array): unknown {
  let value: unknown;
  try {
    value = parse(bytesToText(bytes));
  } catch (error) {
    throw malformed('application/json', 'it cannot be read', error);
  }
  const problem = findJsonError(value);
  if (problem !== undefined) throw malformed('application/json', `${problem.path} ${problem.why}`);
  return value;
}
