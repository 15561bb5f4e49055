import { ClusterError } from '../../core/errors.js';
import { findJsonFault } from '../../core/json-data.js';
import { bytesToText, textToBytes } from '../../core/text.js';
import type { Sliced } from '../../core/time/slices.js';
import type { Codec } from './api.js';
import { dataError, malformed, toEncodable } from './data-codec.js';
import { toJsonBytesInSlices } from './json-writer.js';

/** JSON, for people and other programs. It carries texts, finite numbers, booleans, null, arrays and plain objects. */
export const jsonCodec: Codec = {
  name: 'application/json',
  encode(value: unknown): Uint8Array {
    try {
      if (findJsonFault(value) === undefined) return textToBytes(JSON.stringify(value));
      const data = toEncodable(value);
      const fault = findJsonFault(data);
      if (fault !== undefined) throw dataError(fault);
      return textToBytes(JSON.stringify(data));
    } catch (error) {
      // A getter of the value threw.
      throw ClusterError.from(error, 'invalid-value');
    }
  },
  *encodeInSlices(value: unknown): Sliced<Uint8Array> {
    try {
      const fault = findJsonFault(value);
      if (fault !== undefined) throw dataError(fault);
      yield;
      return yield* toJsonBytesInSlices(value);
    } catch (error) {
      throw ClusterError.from(error, 'invalid-value');
    }
  },
  decode(bytes: Uint8Array): unknown {
    let value: unknown;
    try {
      value = JSON.parse(bytesToText(bytes));
    } catch (error) {
      throw malformed('application/json', 'it cannot be read', error);
    }
    const fault = findJsonFault(value);
    if (fault !== undefined) throw malformed('application/json', `${fault.path} ${fault.why}`);
    return value;
  },
};
