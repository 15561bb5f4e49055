import { ClusterError } from '../../../base/errors.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';

/** A query result that is being built. */
interface OpenResult {
  readonly heapBytes: number;
}

/** Results up to this size are exempt from the limit. Typical ones fit, so large ones cannot crowd them out. */
const exemptBytes = 262_144;

/**
 * Limits the heap of the history query results that a node builds concurrently. The largest one may always continue,
 * and the others together get a fixed fraction of the heap. A query that exceeds it fails, and can be retried later.
 */
export class QueryResultCapacity {
  readonly #bytesMax: number;
  readonly #large = new Set<OpenResult>();

  constructor(heapLimitBytes: number) {
    this.#bytesMax = shareOfHeap('historyAnswers', heapLimitBytes);
  }

  /**
   * Call whenever a result may have grown. Throws `overloaded`. The result MUST be released afterwards, even if this
   * throws.
   */
  check(result: OpenResult): void {
    if (result.heapBytes <= exemptBytes) return;
    this.#large.add(result);
    let allBytes = 0;
    let largest: OpenResult = { heapBytes: 0 };
    for (const open of this.#large) {
      allBytes += open.heapBytes;
      if (open.heapBytes > largest.heapBytes) largest = open;
    }
    if (result === largest || allBytes - largest.heapBytes <= this.#bytesMax) return;
    throw new ClusterError(
      'overloaded',
      'other large results of the history take too much of the heap: try again later',
    );
  }

  release(result: OpenResult): void {
    this.#large.delete(result);
  }
}
