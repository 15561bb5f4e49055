import { ClusterError } from '../../../base/errors.js';
import { shareOfHeap } from '../../../base/heap-table.js';

/** An answer that is being built. */
interface OpenAnswer {
  readonly heapBytes: number;
}

/** Usual answers fit into this, so large ones cannot take their capacity. */
const freeBytes = 262_144;

/** Limits the heap of the answers that a node builds at the same time. The largest one always goes on, and the others have one share of the heap together. */
export class AnswerCapacity {
  readonly #bytesMax: number;
  readonly #large = new Set<OpenAnswer>();

  constructor(heapLimitBytes: number) {
    this.#bytesMax = shareOfHeap('historyAnswers', heapLimitBytes);
  }

  /** An answer may have grown. Throws `overloaded`. It MUST be released in any case. */
  check(answer: OpenAnswer): void {
    if (answer.heapBytes <= freeBytes) return;
    this.#large.add(answer);
    let allBytes = 0;
    let largest: OpenAnswer = { heapBytes: 0 };
    for (const open of this.#large) {
      allBytes += open.heapBytes;
      if (open.heapBytes > largest.heapBytes) largest = open;
    }
    if (answer === largest || allBytes - largest.heapBytes <= this.#bytesMax) return;
    throw new ClusterError(
      'overloaded',
      'other large answers of the history take too much of the heap: ask again later',
    );
  }

  release(answer: OpenAnswer): void {
    this.#large.delete(answer);
  }
}
