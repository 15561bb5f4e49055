import { ClusterError } from '../../core/errors.js';
import { hasHeavierParts } from '../../core/json-size.js';
import { findAccountValueHeapMax } from '../../core/limits.js';
import { parseJson } from '../../core/parse-json.js';
import { readHeapLimit } from './read-heap.js';

/** `parseJson` for a payload that nothing has weighed. Throws `too-large` if its parts would take more of the heap than a value of an account may. */
export function parseWithinHeap(text: string, heapLimitBytes: number = readHeapLimit()): unknown {
  const bytesMax = findAccountValueHeapMax(heapLimitBytes);
  if (!hasHeavierParts(text, bytesMax)) return parseJson(text);
  throw new ClusterError('too-large', `the parts of this JSON would take more than ${bytesMax} bytes of memory`);
}
