import { readField } from '../../base/errors.js';
import { toHeapBytes } from '../../base/heap-bytes.js';
import type { Sliced } from '../../base/time/slices.js';
import { rememberBytes } from '../../io/codec/known-bytes.js';
import { withPackedPart } from '../../io/codec/packed-parts.js';
import { noteDecodedSize } from '../../io/codec/sliced-reader.js';
import { packInSlices, packPlainInSlices } from '../../io/codec/sliced-writer.js';

/**
 * Encodes the value of a long message from an edge for the other nodes, edges and streams of the hub, each of which would do that in one step.
 * `takePackedPart` of the message gives the bytes, and codecs find them after a program has had the value.
 */
export function* packMessage(message: unknown, hasRecords: boolean): Sliced<void> {
  const value = findValue(message);
  const packed = value === undefined ? undefined : yield* (hasRecords ? packInSlices : packPlainInSlices)(value);
  if (packed === undefined) return;
  // The quota of the edge would encode the value again for its size.
  noteDecodedSize(value, packed.plainBytes);
  yield* rememberBytes(value, packed.bytes, false);
  withPackedPart(message, value, packed.bytes);
  yield;
  // The quota weighs an open request too, and then finds the result.
  const kind = readField(message, 'kind');
  if (kind === 'call' || kind === 'request') toHeapBytes(kind === 'call' ? message : readField(message, 'event'));
  // Sending copies the bytes, so it gets a turn of its own.
  yield;
}

function findValue(message: unknown): unknown {
  const kind = readField(message, 'kind');
  if (kind === 'call') return readField(message, 'input');
  if (kind === 'request') return readField(readField(message, 'event'), 'value');
  return kind === 'event' || kind === 'answer' || kind === 'item' ? readField(message, 'value') : undefined;
}
