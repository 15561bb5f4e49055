import { ClusterError } from '../../base/errors.js';
import { hasHeavierParts, weighInSlices } from '../../base/json-size.js';
import { parseJson } from '../../base/parse-json.js';
import { parseExactJsonInSlices } from '../../base/sliced-json.js';
import type { Sliced } from '../../base/time/slices.js';
import { shareOfHeap } from '../../base/heap-table.js';
import { readHeapLimit } from './read-heap.js';

/** `parseJson` for a payload that nothing has weighed. Throws `too-large` if its parts would take more of the heap than a value of an account may. */
export function parseWithinHeap(text: string, heapLimitBytes: number = readHeapLimit()): unknown {
  const bytesMax = shareOfHeap('decodedValue', heapLimitBytes);
  if (!hasHeavierParts(text, bytesMax)) return parseJson(text);
  throw new ClusterError('too-large', `the parts of this JSON would take more than ${bytesMax} bytes of memory`);
}

/** Gives what `parseWithinHeap` gives, with pauses, or `undefined`: then that function decides, and finds the words for an error. */
export function* findJsonInSlices(text: string): Sliced<unknown> {
  yield;
  if (yield* weighInSlices(text, shareOfHeap('decodedValue', readHeapLimit()))) return undefined;
  try {
    return yield* parseExactJsonInSlices(text);
  } catch {
    // It may be JSON with `NaN`, which `parseJson` mends.
    return undefined;
  }
}
