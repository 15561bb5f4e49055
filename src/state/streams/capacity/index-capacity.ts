import { findHeapShares } from '../../../cluster/access/heap-guard.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { nearlyFullShare, shareOfHeap } from '../../../base/heap-table.ts';
import type { LocalStreamsParts } from '../stream-context.ts';
import { capacityMetrics } from './capacity-metrics.ts';

type CapacityParts = Pick<LocalStreamsParts, 'readHeap' | 'concerns' | 'logger' | 'metrics'>;

/**
 * The purpose of an index. `topics` has the records that `eventsPerTopic` retains, `expect` the newest sequence of each
 * topic for conditional appends, and `ids` the recent record ids for deduplication.
 */
export type IndexKind = 'topics' | 'expect' | 'ids';

/** An index that uses a part of the heap budget. */
export interface BudgetedIndex {
  readonly stream: string;
  readonly kind: IndexKind;
  readonly bytes: number;
  /** Evicts the oldest entries, until this many bytes are freed or the index is empty. */
  evict(bytes: number): void;
}

const descriptions: Readonly<Record<IndexKind, { readonly name: string; readonly effect: string }>> = {
  topics: { name: 'of topics', effect: 'Readers can get more events of these topics than eventsPerTopic says.' },
  expect: { name: 'for expect', effect: 'An append with expect on these topics reads the stream, which is slow.' },
  ids: { name: 'of ids', effect: 'A record that is repeated late can be stored twice.' },
};

/**
 * The heap budget that the in-memory indexes of all streams on a node share, so that a flood of topics or ids cannot
 * exhaust the heap. When it is exceeded, the largest indexes evict their oldest entries; `descriptions` says what that
 * costs the user.
 *
 * Rejecting records at the limit would not work. A follower, or a stream that rebuilds its index when it opens, must
 * index records that are already stored. And after one flood, no new topic could ever be appended.
 */
export class IndexCapacity {
  readonly #parts: CapacityParts;
  /** The owner of each index: its tenant, or else its stream. */
  readonly #owners = new Map<BudgetedIndex, string>();
  /** The functions that clear the warnings of indexes that have evicted entries. */
  readonly #clearWarnings = new Map<BudgetedIndex, () => void>();
  #bytes = 0;
  /** The total size above which the heap is checked next. */
  #checkAtBytes = 0;
  /** The growth between two checks of the heap. */
  #stepBytes = 0;

  constructor(parts: CapacityParts) {
    this.#parts = parts;
  }

  register(index: BudgetedIndex): void {
    const tenant = findTenant(index.stream);
    this.#owners.set(index, tenant === undefined ? index.stream : `tenant ${tenant}`);
  }

  unregister(index: BudgetedIndex): void {
    if (this.#owners.delete(index)) this.addBytes(-index.bytes);
    this.#clearWarnings.get(index)?.();
    this.#clearWarnings.delete(index);
  }

  /**
   * Records that an index has grown or shrunk. If it has grown, any index may have to evict entries before this
   * returns.
   */
  addBytes(bytes: number): void {
    this.#bytes += bytes;
    // After a shrink, lower the threshold, so that the next check still comes after one step of growth.
    if (bytes <= 0) this.#checkAtBytes = Math.min(this.#checkAtBytes, this.#bytes + this.#stepBytes);
    else if (this.#bytes > this.#checkAtBytes) this.#checkHeap();
  }

  /** Counts and warns that an index has evicted entries that were still needed. */
  reportEvictions(index: BudgetedIndex, evictedCount: number): void {
    const { metrics, logger, concerns: health } = this.#parts;
    const { stream, kind } = index;
    capacityMetrics.forgotten.in(metrics, { index: kind }).add(evictedCount);
    if (this.#clearWarnings.has(index)) return;
    const { name, effect } = descriptions[kind];
    const message = `The heap is too small for all its entries, so it forgets the oldest. ${effect}`;
    const remedy =
      'Look for a publisher of too many topics, move streams to other nodes, or raise --max-old-space-size.';
    logger.warn('the heap is too small for the whole index of a stream', { stream, index: kind, effect, remedy });
    const subject = `the index ${name} of stream ${stream}`;
    this.#clearWarnings.set(index, health.raise({ kind: 'at-risk', subject, message, remedy }));
  }

  /** Evicts entries if the indexes exceed their share of the heap, or a smaller share while the heap is nearly full. */
  #checkHeap(): void {
    const heap = this.#parts.readHeap?.();
    // Evict only a small part at a time, so that each step is short.
    this.#stepBytes = shareOfHeap('streamIndexStep', heap?.limitBytes ?? Infinity);
    if (heap !== undefined && this.#bytes > shareOfHeap('streamIndexesUnderPressure', heap.limitBytes)) {
      // `used` is the size of the indexes as a fraction of the heap that the rest of the process leaves free. `stored`
      // and `leftover` are for the data of connected clients, and do not apply here.
      const isHeapNearlyFull =
        findHeapShares(heap, { all: this.#bytes, stored: 0, leftover: 0 }).used >= nearlyFullShare;
      // Free more than was added, so that the indexes shrink when the rest of the process grows.
      if (isHeapNearlyFull || this.#bytes > shareOfHeap('streamIndexes', heap.limitBytes)) {
        this.#free(2 * this.#stepBytes);
      }
    }
    this.#checkAtBytes = this.#bytes + this.#stepBytes;
  }

  /**
   * Evicts entries, starting with the largest owner, so that a tenant cannot get more of the budget by having more
   * streams.
   */
  #free(bytes: number): void {
    const bytesByOwner = new Map<string, number>();
    for (const [index, owner] of this.#owners) bytesByOwner.set(owner, (bytesByOwner.get(owner) ?? 0) + index.bytes);
    const all = Array.from(this.#owners, ([index, owner]) => ({ user: index, sum: bytesByOwner.get(owner) ?? 0 }));
    all.sort((left, right) => right.sum - left.sum || right.user.bytes - left.user.bytes);
    const targetBytes = this.#bytes - bytes;
    for (const { user: index } of all) {
      if (this.#bytes <= targetBytes) return;
      // Evict at most half of an index, because its newest entries are the most useful ones.
      index.evict(Math.min(this.#bytes - targetBytes, index.bytes / 2));
    }
  }
}
