import { unzipSync } from 'node:zlib';
import { ClusterError, readField, withoutCode } from '../../../../base/errors.js';
import type { Decoded, DecodedItem, DeviceRef } from '../../api/device.js';
import { payloadFault } from '../payloads.js';
import { payloadFields } from './metric-values.js';
import { WireMessage } from './protobuf.js';

/** Work that may take several callbacks. Each `yield` gives what it has found, and lets the node do other things. */
export type Steps<Result> = Generator<readonly DecodedItem[], Result, undefined>;

const partMetricsMax = 250;
const partBytesMax = 16_384;
const inflatedBytesMax = 2 * 1024 * 1024;

/** Runs the next step, and leaves the others to the gateway. */
export function runSteps(steps: Steps<Decoded>, sender: DeviceRef): Decoded {
  try {
    const step = steps.next();
    return step.done === true ? step.value : [...step.value, { kind: 'more', read: () => runSteps(steps, sender) }];
  } catch (error) {
    if (error instanceof ClusterError) return { ...payloadFault(withoutCode(error.message)), sender };
    throw error;
  }
}

/** The message in a payload, compressed or not. The payload is needed only in the first step. */
export function* openPayload(payload: Uint8Array): Steps<WireMessage> {
  const mayHaveParts = payload.length > partMetricsMax;
  const message = new WireMessage(mayHaveParts ? new Uint8Array(payload) : payload);
  if (message.size > partBytesMax) yield [];
  if (message.text(payloadFields.uuid) !== 'SPBV1.0_COMPRESSED') return message;
  const inflated = inflate(message.bytes(payloadFields.body) ?? new Uint8Array());
  // One read of a socket can have many such messages.
  if (inflated.length > partBytesMax / 4) yield [];
  return new WireMessage(inflated);
}

/** Gives the metrics to `read`, one part in each step. Returns what it has found in the last part. */
export function* readInParts(
  message: WireMessage,
  read: (metrics: readonly WireMessage[]) => readonly DecodedItem[],
): Steps<readonly DecodedItem[]> {
  let part: WireMessage[] = [];
  let bytes = 0;
  for (const metric of message.messages(payloadFields.metrics)) {
    if (part.length >= partMetricsMax || bytes >= partBytesMax) {
      yield read(part);
      part = [];
      bytes = 0;
    }
    part.push(metric);
    bytes += metric.size;
  }
  return read(part);
}

/** The header says whether it is DEFLATE or GZIP. A few bytes must not cost much time or memory. */
function inflate(body: Uint8Array): Uint8Array {
  const maxOutputLength = Math.min(inflatedBytesMax, 100 * body.length + 1);
  try {
    const { buffer, byteOffset, length } = unzipSync(body, { maxOutputLength });
    return new Uint8Array(buffer, byteOffset, length);
  } catch (cause) {
    if (readField(cause, 'code') !== 'ERR_BUFFER_TOO_LARGE') {
      throw new ClusterError('protocol', 'its compressed body is damaged, or is neither DEFLATE nor GZIP', { cause });
    }
    const why = 'it grows to more than 2 MiB or 100 times its size; switch compression off at the edge node';
    throw new ClusterError('too-large', why, { cause });
  }
}
