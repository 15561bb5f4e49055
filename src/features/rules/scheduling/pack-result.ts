import { isData } from '../../../base/data.js';
import type { Sliced } from '../../../base/time/slices.js';
import { findKnownBytes, isHeavy, rememberBytes } from '../../../io/codec/known-bytes.js';
import { packPlainInSlices } from '../../../io/codec/sliced-writer.js';
import { ValueSnapshot } from '../../../io/codec/value-snapshot.js';

/**
 * Encodes the heavy result of an expression with pauses. A stream, a bridge, a shared map or the lane to another node would do that in one step, and now
 * finds these bytes.
 */
export function* packResult(value: unknown): Sliced<void> {
  if (findKnownBytes(value) !== undefined || !isHeavy(value)) return;
  yield;
  if (!isData(value, 0)) return;
  yield;
  // The result can be an object of a program, which may change it in a pause.
  const before = typeof value === 'object' && value !== null ? yield* ValueSnapshot.take(value) : undefined;
  yield;
  const packed = yield* packPlainInSlices(value);
  if (packed !== undefined) yield* rememberBytes(value, packed.bytes, false, before);
}
