import { ClusterError } from '../../base/errors.ts';
import { exceedsStructureBytes, exceedsStructureBytesInSlices } from '../../base/json-size.ts';
import { parseJson } from '../../base/parse-json.ts';
import { parseExactJsonInSlices } from '../../base/sliced-json.ts';
import type { Sliced } from '../../base/time/slices.ts';
import { shareOfHeap } from '../../base/heap-table.ts';
import { readHeapLimit } from './read-heap.ts';

/**
 * Parses the JSON of a payload whose memory use has not been estimated yet. JSON with many small objects takes far more
 * heap than its text. Throws `too-large` if the result would exceed the fraction of the heap that one decoded value may
 * use.
 */
export function parseWithinHeap(text: string, heapLimitBytes: number = readHeapLimit()): unknown {
  const bytesMax = shareOfHeap('decodedValue', heapLimitBytes);
  if (!exceedsStructureBytes(text, bytesMax)) return parseJson(text);
  throw new ClusterError('too-large', `the parts of this JSON would take more than ${bytesMax} bytes of memory`);
}

/**
 * Like `parseWithinHeap`, but yields regularly, so that a long text does not block the event loop. Returns `undefined`
 * on any problem; the caller then falls back to `parseWithinHeap`, which returns the value or throws the proper error.
 */
export function* findJsonInSlices(text: string): Sliced<unknown> {
  yield;
  // `exceedsStructureBytesInSlices` returns true if the parsed value would exceed the heap limit.
  if (yield* exceedsStructureBytesInSlices(text, shareOfHeap('decodedValue', readHeapLimit()))) return undefined;
  try {
    return yield* parseExactJsonInSlices(text);
  } catch {
    // The input may be JSON with `NaN`, which only `parseJson` accepts.
    return undefined;
  }
}
