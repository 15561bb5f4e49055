import { isData } from '../../../base/data.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import { findKnownBytes, isHeavy, rememberBytes } from '../../../io/codec/known-bytes.ts';
import { packPlainInSlices } from '../../../io/codec/sliced-writer.ts';
import { ValueSnapshot } from '../../../io/codec/value-snapshot.ts';

/**
 * Encodes a large result of a rule's expression ahead of time, yielding to the event loop in between, and caches the
 * bytes for that value. Otherwise a stream, a bridge, a shared map or the connection to another node would encode it in
 * one blocking call.
 */
export function* packResult(value: unknown): Sliced<void> {
  if (findKnownBytes(value) !== undefined || !isHeavy(value)) return;
  yield;
  if (!isData(value, 0)) return;
  yield;
  // The result can be an object of the application, which may modify it during a pause.
  const before = typeof value === 'object' && value !== null ? yield* ValueSnapshot.take(value) : undefined;
  yield;
  const packed = yield* packPlainInSlices(value);
  if (packed !== undefined) yield* rememberBytes(value, packed.bytes, false, before);
}
