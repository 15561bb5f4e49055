import { isData } from '../../../core/data.js';
import type { Sliced } from '../../../core/time/slices.js';
import { findKnownBytes, isHeavy, rememberBytes } from '../../../io/codec/known-bytes.js';
import { packPlainInSlices } from '../../../io/codec/sliced-writer.js';

/**
 * Encodes the heavy result of an expression with pauses. A stream, a bridge, a shared map or the lane to another node would do that in one step, and now
 * finds these bytes.
 */
export function* packResult(value: unknown): Sliced<void> {
  if (findKnownBytes(value) !== undefined || !isHeavy(value)) return;
  yield;
  if (!isData(value, 0)) return;
  yield;
  const packed = yield* packPlainInSlices(value);
  if (packed !== undefined) yield* rememberBytes(value, packed.bytes, false);
}
