/**
 * The stored form of the input, progress and result of a run. A record is JSON, so a value that JSON would change is
 * *packed* too: the record has it as MessagePack in Base64, and it is read back as a call would deliver it.
 */
import { base64ToBytes, bytesToBase64 } from '../../base/base64.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import { toJson } from '../../base/plain-json.ts';
import { utf8Length } from '../../base/text.ts';
import { isExactInJson } from '../../base/json-data.ts';
import { wrapInstance } from '../../io/codec/class-envelope.ts';
import { toEncodable } from '../../io/codec/data-codec.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import type { RunRecord } from './machine/run-records.ts';

/** Maximum size of a progress, or of an input in the registry, as JSON. */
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

/**
 * Maximum size of a result. A handler cannot choose where its run is stored, so even in Base64 this must fit into a
 * commit of every registry. ZooKeeper takes about 450 KB.
 */
const resultBytesMax = 262_144;

const codec = createMsgpackCodec({ codeGeneration: false });

/** The stored form of a value. */
export interface JobValue {
  /** The value as JSON data. A large result that is packed has none. */
  readonly json: unknown;
  /** The exact value as MessagePack in Base64. Only present if JSON would change the value. */
  readonly packed?: string;
  /** Set for an input that is too large for the registry. */
  readonly needsStream?: true;
}

/** Throws `invalid-value` and `too-large`. */
export function inputToJobValue(input: unknown): JobValue {
  const forms = encode(input);
  checkSizes('the input of a job', forms, streamInputBytesMax, streamPackedBytesMax);
  const needsStream = forms.jsonBytes > valueBytesMax || (forms.bytes?.length ?? 0) > packedBytesMax;
  return { ...toJobValue(forms), ...(needsStream && { needsStream }) };
}

/** Throws `invalid-value` and `too-large`. */
export function resultToJobValue(result: unknown): JobValue {
  const forms = encode(result);
  const { jsonBytes, bytes } = forms;
  checkSize('the result', bytes?.length ?? jsonBytes, resultBytesMax);
  // Beside the packed form, the JSON is only the fallback of `showJobValue`, which is not worth doubling a large record.
  return toJobValue(bytes !== undefined && jsonBytes > valueBytesMax ? { ...forms, text: undefined } : forms);
}

/** The fields of a run's record that store its progress. */
type ProgressFields = Pick<RunRecord, 'progress' | 'packedProgress'>;

/** Throws `invalid-value` and `too-large`. */
export function progressToFields(value: unknown): ProgressFields {
  const forms = encode(value);
  checkSizes('the progress of a run', forms, valueBytesMax, packedBytesMax);
  const { json: progress, packed } = toJobValue(forms);
  return { progress, packedProgress: packed && { packed, hash: hashText(JSON.stringify(progress)) } };
}

/** A node of 0.4.0 replaces `progress` and keeps `packedProgress`, so that counts only if it has the hash of the JSON. */
export function showProgress({ progress, packedProgress }: ProgressFields): unknown {
  const hash = readField(packedProgress, 'hash');
  const isCurrent = hash !== undefined && hash === hashText(JSON.stringify(progress));
  return isCurrent ? showJobValue(progress, readField(packedProgress, 'packed')) : progress;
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

/** A value as JSON, and as MessagePack if JSON would change it. `undefined` has neither form. */
interface EncodedForms {
  readonly text: string | undefined;
  readonly jsonBytes: number;
  readonly bytes: Uint8Array | undefined;
}

function encode(value: unknown): EncodedForms {
  if (value === undefined) return { text: undefined, jsonBytes: 0, bytes: undefined };
  const data = toEncodable(value, wrapInstance);
  const isExact = isExactInJson(data);
  const text = isExact ? JSON.stringify(data) : toJson(toEncodable(value));
  return { text, jsonBytes: utf8Length(text), bytes: isExact ? undefined : codec.encode(data) };
}

function toJobValue({ text, bytes }: EncodedForms): JobValue {
  const json: unknown = text === undefined ? undefined : JSON.parse(text);
  return bytes === undefined ? { json } : { json, packed: bytesToBase64(bytes) };
}

function checkSizes(what: string, { jsonBytes, bytes }: EncodedForms, jsonBytesMax: number, bytesMax: number): void {
  checkSize(what, jsonBytes, jsonBytesMax);
  checkSize(what, bytes?.length ?? 0, bytesMax);
}

function checkSize(what: string, bytes: number, bytesMax: number): void {
  if (bytes > bytesMax) throw new ClusterError('too-large', `${what} has ${bytes} bytes; the limit is ${bytesMax}`);
}
