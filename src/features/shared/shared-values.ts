/**
 * The stored form of a value of a shared map or queue. It is the value's JSON if that is exact. Otherwise it is
 * *packed*: `{"scalebus.packed":"<MessagePack in Base64>"}`, which is JSON too, so that every release can hold it.
 */
import { base64ToBytes, bytesToBase64 } from '../../base/base64.ts';
import { ClusterError } from '../../base/errors.ts';
import { isExactInJson } from '../../base/json-data.ts';
import { checkJson } from '../../base/stored-values.ts';
import { utf8Length } from '../../base/text.ts';
import { wrapInstance } from '../../io/codec/class-envelope.ts';
import { toEncodable } from '../../io/codec/data-codec.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import { valueBytesMax } from './shared-wire.ts';

const packedStart = '{"scalebus.packed":"';
const packedEnd = '"}';

const codec = createMsgpackCodec({ codeGeneration: false });

/** Throws `invalid-value` or `too-large`. */
export function valueToText(value: unknown): string {
  if (value === undefined) {
    throw new ClusterError('invalid-value', 'a shared value cannot be undefined, which means "no value"; use null');
  }
  const data = toEncodable(value, wrapInstance);
  const json = isExactInJson(data) ? JSON.stringify(data) : undefined;
  const text =
    json === undefined || isPacked(json) ? packedStart + bytesToBase64(codec.encode(data)) + packedEnd : json;
  const bytes = utf8Length(text);
  if (bytes <= valueBytesMax) return text;
  throw new ClusterError('too-large', `a shared value has ${bytes} bytes; the limit is ${valueBytesMax}`);
}

/** Throws `invalid-value` if a registered class rejects its data. */
export function textToValue(text: string): unknown {
  if (!isPacked(text)) return JSON.parse(text);
  return codec.decode(base64ToBytes(text.slice(packedStart.length, -packedEnd.length)));
}

export function isPacked(text: string): boolean {
  return text.startsWith(packedStart);
}

/** Converts a packed value as 0.4.0 would have, whose programs cannot read that form. Throws `invalid-value`. */
export function packedToJson(text: string): string {
  return checkJson('while a node of 0.4.0 is in the cluster, a shared value', textToValue(text), valueBytesMax);
}
