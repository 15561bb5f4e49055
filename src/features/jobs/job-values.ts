import { base64ToBytes, bytesToBase64 } from '../../base/base64.ts';
import { ClusterError } from '../../base/errors.ts';
import { findJsonError } from '../../base/json-data.ts';
import { toJson } from '../../base/plain-json.ts';
import { utf8Length } from '../../base/text.ts';
import { wrapInstance } from '../../io/codec/class-envelope.ts';
import { toEncodable } from '../../io/codec/data-codec.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import { findClassOf } from '../../io/codec/register-class.ts';

/** Maximum size of a result, or of an input in the registry, as JSON. */
const valueBytesMax = 16_384;
/**
 * Maximum size of the `packed` form. Only thousands of tiny instances, each with its class name, reach it before the
 * JSON limit.
 */
const packedBytesMax = 65_536;

/** Maximum size of an input in a stream, as JSON. */
const streamInputBytesMax = 262_144;
/** Maximum size of its `packed` form. With both forms, a run still fits into the response to a worker's poll. */
const streamPackedBytesMax = 393_216;

const codec = createMsgpackCodec({ codeGeneration: false });

/** The stored form of an input or a result. */
export interface JobValue {
  /** The value as JSON data. */
  readonly json: unknown;
  /** The exact value as MessagePack in Base64. Only present if JSON would change the value. */
  readonly packed?: string;
  /** Set for an input that is too large for the registry. */
  readonly needsStream?: true;
}

/** Encodes a value so that it is read back as a call would deliver it. Throws `invalid-value` and `too-large`. */
export function toJobValue(what: string, value: unknown): JobValue {
  return encode(what, value, valueBytesMax, packedBytesMax);
}

/** Like `toJobValue`, with the higher limits of an input in a stream. */
export function inputToJobValue(input: unknown): JobValue {
  return encode('the input of a job', input, streamInputBytesMax, streamPackedBytesMax);
}

function encode(what: string, value: unknown, jsonBytesMax: number, binaryBytesMax: number): JobValue {
  if (value === undefined) return { json: undefined };
  const data = toEncodable(value, wrapInstance);
  const isJson = findJsonError(data) === undefined;
  const text = isJson ? JSON.stringify(data) : toJson(toEncodable(value));
  const jsonBytes = utf8Length(text);
  checkSize(what, jsonBytes, jsonBytesMax);
  const json: unknown = JSON.parse(text);
  if (isJson) return jsonBytes > valueBytesMax ? { json, needsStream: true } : { json };
  const bytes = codec.encode(data);
  checkSize(what, bytes.length, binaryBytesMax);
  const packed = bytesToBase64(bytes);
  return jsonBytes > valueBytesMax || bytes.length > packedBytesMax
    ? { json, packed, needsStream: true }
    : { json, packed };
}

/**
 * Encodes a result. Programs rely on results being JSON, with strings for dates and bigints, so types are preserved
 * only with `plainData` or for registered classes. Throws if the result cannot be stored.
 */
export function resultToJobValue(result: unknown, keepsTypes: boolean): JobValue {
  if (keepsTypes) return toJobValue('the result', result);
  const found = { hasInstances: false };
  const text: unknown = JSON.stringify(result, function find(this: object, key, json: unknown) {
    // The replacer gets the value after `toJSON`, so the original is read from its parent.
    found.hasInstances ||= findClassOf(Reflect.get(this, key)) !== undefined;
    if (found.hasInstances) return undefined;
    return typeof json === 'bigint' ? String(json) : json;
  });
  if (found.hasInstances) return toJobValue('the result', toJsonWithInstances(result));
  return { json: typeof text === 'string' ? parseWithin('the result', text) : undefined };
}

/** Clones a value through JSON, but leaves the instances of registered classes as they are. */
function toJsonWithInstances(result: unknown): unknown {
  // Instances pass through JSON as indexes into this list. So do strings, so that none is mistaken for an index.
  const preserved: unknown[] = [];
  const text = JSON.stringify(result, function keep(this: object, key, json: unknown) {
    const original: unknown = Reflect.get(this, key);
    if (findClassOf(original) !== undefined) return String(preserved.push(original));
    const isString = typeof json === 'bigint' || Object.prototype.toString.call(json) === '[object String]';
    return isString ? String(preserved.push(String(json))) : json;
  });
  const restore = (_key: string, json: unknown): unknown =>
    typeof json === 'string' ? preserved[Number(json) - 1] : json;
  return JSON.parse(text, restore);
}

/** Returns a new copy of a stored value. Throws `invalid-value` if a registered class rejects its data. */
export function readJobValue(json: unknown, packed: unknown): unknown {
  if (typeof packed === 'string') return codec.decode(base64ToBytes(packed));
  return json === undefined ? undefined : JSON.parse(JSON.stringify(json));
}

/**
 * Like `readJobValue`, but falls back to the JSON form. Lists and `cancel` must also work for a run whose value cannot
 * be decoded.
 */
export function showJobValue(json: unknown, packed: unknown): unknown {
  try {
    return packed === undefined ? json : readJobValue(json, packed);
  } catch {
    // The error is reported elsewhere: by the attempt for an input, and by `status` and `wait` for a result.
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
