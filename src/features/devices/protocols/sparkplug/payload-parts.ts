/**
 * Decodes a large Sparkplug B payload in steps, so that it does not block the event loop. A part is the batch of
 * metrics of one step. Between steps the protocol returns a `more` item, at which the gateway yields before it calls
 * `read` to continue.
 */
import { unzipSync } from 'node:zlib';
import { ClusterError, readField, withoutCode } from '../../../../base/errors.ts';
import type { Decoded, DecodedItem, DeviceRef } from '../../api/device.ts';
import { payloadError } from '../payloads.ts';
import { payloadFields } from './metric-values.ts';
import { WireMessage } from './protobuf.ts';

/**
 * Decoding that can span several callbacks. Each `yield` emits the items of one step, and lets the node do other work.
 */
export type Steps<Result> = Generator<readonly DecodedItem[], Result, undefined>;

const partMetricsMax = 250;
const partBytesMax = 16_384;
const inflatedBytesMax = 2 * 1024 * 1024;

/** Runs one step, and returns the remaining steps to the gateway as a `more` item. */
export function runSteps(steps: Steps<Decoded>, sender: DeviceRef): Decoded {
  try {
    const step = steps.next();
    return step.done === true ? step.value : [...step.value, { kind: 'more', read: () => runSteps(steps, sender) }];
  } catch (error) {
    if (error instanceof ClusterError) return { ...payloadError(withoutCode(error.message)), sender };
    throw error;
  }
}

/** Parses a payload, and decompresses it if necessary. `payload` needs to be valid only during the first step. */
export function* openPayload(payload: Uint8Array): Steps<WireMessage> {
  // Each metric takes at least one byte, so a shorter payload is decoded in one step and needs no copy.
  const mayHaveParts = payload.length > partMetricsMax;
  const message = new WireMessage(mayHaveParts ? new Uint8Array(payload) : payload);
  if (message.size > partBytesMax) yield [];
  if (message.string(payloadFields.uuid) !== 'SPBV1.0_COMPRESSED') return message;
  const inflated = inflate(message.bytes(payloadFields.body) ?? new Uint8Array());
  // Yield early, because one socket read can contain many compressed messages.
  if (inflated.length > partBytesMax / 4) yield [];
  return new WireMessage(inflated);
}

/** Passes the metrics to `read`, one part per step. Yields the result of each part but the last, which it returns. */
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

/**
 * Decompresses DEFLATE or GZIP, as the header indicates. The output is limited, to defend against decompression bombs.
 */
function inflate(body: Uint8Array): Uint8Array {
  const maxOutputLength = Math.min(inflatedBytesMax, 100 * body.length + 1);
  try {
    const { buffer, byteOffset, length } = unzipSync(body, { maxOutputLength });
    return new Uint8Array(buffer, byteOffset, length);
  } catch (cause) {
    if (readField(cause, 'code') !== 'ERR_BUFFER_TOO_LARGE') {
      throw new ClusterError('protocol', 'its compressed body is corrupt, or is neither DEFLATE nor GZIP', { cause });
    }
    const why = 'it grows to more than 2 MiB or 100 times its size; switch compression off at the edge node';
    throw new ClusterError('too-large', why, { cause });
  }
}
