import { base64ToBytes, bytesToBase64 } from '../../base/base64.js';
import { ClusterError } from '../../base/errors.js';
import { findJsonFault } from '../../base/json-data.js';
import { toJson } from '../../base/plain-json.js';
import { utf8Length } from '../../base/text.js';
import { wrapInstance } from '../../io/codec/class-envelope.js';
import { toEncodable } from '../../io/codec/data-codec.js';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.js';
import { findClassOf } from '../../io/codec/register-class.js';

/** The limit for an input and for a result, as JSON. */
const valueBytesMax = 16_384;
/** The limit for the exact form. Only thousands of tiny instances, each with the name of its class, reach it first. */
const packedBytesMax = 65_536;

const codec = createMsgpackCodec({ codeGeneration: false });

/** An input or a result as a record has it. */
export interface JobValue {
  /** What every release reads. */
  readonly json: unknown;
  /** MessagePack in Base64, only for a value that JSON would change. */
  readonly packed?: string;
}

/** Keeps a value as a call would deliver it. Throws `invalid-value` and `too-large`. */
export function toJobValue(what: string, value: unknown): JobValue {
  if (value === undefined) return { json: undefined };
  const data = toEncodable(value, wrapInstance);
  if (findJsonFault(data) === undefined) return { json: parseWithin(what, JSON.stringify(data)) };
  const json = parseWithin(what, toJson(toEncodable(value)));
  const bytes = codec.encode(data);
  checkSize(what, bytes.length, packedBytesMax);
  return { json, packed: bytesToBase64(bytes) };
}

/** Programs rely on results being JSON, with strings for dates. So only `plainData` or a registration keeps a type. Throws if it cannot be kept. */
export function resultToJobValue(result: unknown, keepsTypes: boolean): JobValue {
  if (keepsTypes) return toJobValue('the result', result);
  const found = { hasInstances: false };
  const text: unknown = JSON.stringify(result, function find(this: object, key, json: unknown) {
    found.hasInstances ||= findClassOf(Reflect.get(this, key)) !== undefined;
    return found.hasInstances ? undefined : json;
  });
  if (found.hasInstances) return toJobValue('the result', toJsonWithInstances(result));
  return { json: typeof text === 'string' ? parseWithin('the result', text) : undefined };
}

/** A copy through JSON, in which the instances of registered classes stay as they are. */
function toJsonWithInstances(result: unknown): unknown {
  // Strings pass JSON as indexes too, so that none can be taken for the index of an instance.
  const kept: unknown[] = [];
  const text = JSON.stringify(result, function keep(this: object, key, json: unknown) {
    const given: unknown = Reflect.get(this, key);
    if (findClassOf(given) !== undefined) return String(kept.push(given));
    const isString = Object.prototype.toString.call(json) === '[object String]';
    return isString ? String(kept.push(String(json))) : json;
  });
  const restore = (_key: string, json: unknown): unknown => (typeof json === 'string' ? kept[Number(json) - 1] : json);
  return JSON.parse(text, restore);
}

/** Returns a new copy of a stored value. Throws `invalid-value` if a registered class refuses its data. */
export function readJobValue(json: unknown, packed: unknown): unknown {
  if (typeof packed === 'string') return codec.decode(base64ToBytes(packed));
  return json === undefined ? undefined : JSON.parse(JSON.stringify(json));
}

/** The value for a list or for `cancel`, which must also work for a run whose value cannot be decoded. */
export function showJobValue(json: unknown, packed: unknown): unknown {
  try {
    return packed === undefined ? json : readJobValue(json, packed);
  } catch {
    // The attempt reports this error for an input, and `status` and `wait` do for a result.
    return json;
  }
}

function parseWithin(what: string, text: string): unknown {
  checkSize(what, utf8Length(text), valueBytesMax);
  return JSON.parse(text);
}

function checkSize(what: string, bytes: number, bytesMax: number): void {
  if (bytes > bytesMax) throw new ClusterError('too-large', `${what} has ${bytes} bytes; the limit is ${bytesMax}`);
}
