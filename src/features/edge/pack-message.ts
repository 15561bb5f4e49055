import { readField } from '../../base/errors.ts';
import { toHeapBytes } from '../../base/heap-bytes.ts';
import type { Sliced } from '../../base/time/slices.ts';
import { rememberBytes } from '../../io/codec/known-bytes.ts';
import { withPackedPart } from '../../io/codec/packed-parts.ts';
import { setDecodedSize } from '../../io/codec/sliced-reader.ts';
import { packInSlices, packPlainInSlices } from '../../io/codec/sliced-writer.ts';

/**
 * Encodes the value of a large event, request, call or response that a hub has received from an edge, before the
 * message is handled. The hub may pass the value on to many nodes, edges and streams, and encoding it for each of them
 * would block the event loop. This generator does it once, and yields regularly so that other work can run.
 *
 * `allowsRecordExtension` allows the record extension of MessagePack. Decoding it needs code generation, which a node
 * may forbid.
 */
export function* preEncodeMessage(message: unknown, allowsRecordExtension: boolean): Sliced<void> {
  const value = findValue(message);
  const encoded =
    value === undefined ? undefined : yield* (allowsRecordExtension ? packInSlices : packPlainInSlices)(value);
  // There is no value, or it cannot be encoded in slices.
  if (encoded === undefined) return;
  // Record the size, so that the edge's quota check does not encode the value again.
  setDecodedSize(value, encoded.plainBytes);
  // Cache the bytes under the value, so that codecs find them even if application code publishes the value again.
  yield* rememberBytes(value, encoded.bytes, false);
  // Also attach them to the message, from which its handler gets them with `takePackedPart`.
  withPackedPart(message, value, encoded.bytes);
  yield;
  // The quota check also needs the heap size of an open request. Compute it now, so that the result is cached.
  const kind = readField(message, 'kind');
  if (kind === 'call' || kind === 'request') toHeapBytes(kind === 'call' ? message : readField(message, 'event'));
  // The message is handled when this generator ends, and that copies the bytes. Yield once more, so that the copying
  // does not share a time slice with the work above.
  yield;
}

function findValue(message: unknown): unknown {
  const kind = readField(message, 'kind');
  if (kind === 'call') return readField(message, 'input');
  if (kind === 'request') return readField(readField(message, 'event'), 'value');
  return kind === 'event' || kind === 'answer' || kind === 'item' ? readField(message, 'value') : undefined;
}
