import { readField } from '../../base/errors.js';
import { toHeapBytes } from '../../base/heap-bytes.js';
import type { Sliced } from '../../base/time/slices.js';
import { rememberBytes } from '../../io/codec/known-bytes.js';
import { withPackedPart } from '../../io/codec/packed-parts.js';
import { setDecodedSize } from '../../io/codec/sliced-reader.js';
import { packInSlices, packPlainInSlices } from '../../io/codec/sliced-writer.js';

/**
 * On a hub, pre-encodes the value of a large event, request, call or response that came from an edge. It works in time
 * slices: the generator yields so that other work can run. Otherwise the hub would block the event loop while it
 * encodes the value for each of its other nodes, edges and streams. `takePackedPart(message)` returns the bytes, and
 * codecs can still find them after the value has passed through a program.
 *
 * `allowsRecordExtension` allows the record extension of MessagePack. Decoding it needs code generation, which a node may forbid.
 */
export function* packMessage(message: unknown, allowsRecordExtension: boolean): Sliced<void> {
  const value = findValue(message);
  const packed =
    value === undefined ? undefined : yield* (allowsRecordExtension ? packInSlices : packPlainInSlices)(value);
  // There is no value, or it cannot be encoded in slices.
  if (packed === undefined) return;
  // Record the size, so that the edge's quota check does not encode the value again.
  setDecodedSize(value, packed.plainBytes);
  yield* rememberBytes(value, packed.bytes, false);
  withPackedPart(message, value, packed.bytes);
  yield;
  // The quota check also needs the heap size of an open request. Compute it now, so that the result is cached.
  const kind = readField(message, 'kind');
  if (kind === 'call' || kind === 'request') toHeapBytes(kind === 'call' ? message : readField(message, 'event'));
  // Sending copies the bytes, so let it run in a time slice of its own.
  yield;
}

function findValue(message: unknown): unknown {
  const kind = readField(message, 'kind');
  if (kind === 'call') return readField(message, 'input');
  if (kind === 'request') return readField(readField(message, 'event'), 'value');
  return kind === 'event' || kind === 'answer' || kind === 'item' ? readField(message, 'value') : undefined;
}
