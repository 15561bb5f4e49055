import { findHeapShares } from '../../../cluster/access/heap-guard.js';
import { findTenant } from '../../../base/tenant-names.js';
import { nearShare, shareOfHeap } from '../../../base/heap-table.js';
import type { LocalStreamsParts } from '../stream-context.js';
import { capacityMetrics } from './capacity-metrics.js';

type CapacityParts = Pick<LocalStreamsParts, 'readHeap' | 'concerns' | 'logger' | 'metrics'>;

/** What an index is for. */
export type IndexKind = 'topics' | 'expect' | 'ids';

/** An index that takes a part of the capacity. */
export interface CapacityUser {
  readonly stream: string;
  readonly kind: IndexKind;
  readonly bytes: number;
  /** Frees this number of bytes, or all that it has. */
  forget(bytes: number): void;
}

const texts: Readonly<Record<IndexKind, { readonly name: string; readonly effect: string }>> = {
  topics: { name: 'of topics', effect: 'Readers can get more events of these topics than eventsPerTopic says.' },
  expect: { name: 'for expect', effect: 'An append with expect on these topics reads the stream, which is slow.' },
  ids: { name: 'of ids', effect: 'A record that is repeated late can be stored twice.' },
};

/**
 * The heap that the indexes of all leaders and followers of a node share. When it is full, the largest index forgets its oldest entries. A refusal
 * would not do: a follower and a stream that opens cannot refuse their records, and one flood would lock out all later topics.
 */
export class IndexCapacity {
  readonly #parts: CapacityParts;
  /** The owner of each index: its tenant, or else its stream. */
  readonly #owners = new Map<CapacityUser, string>();
  readonly #concerns = new Map<CapacityUser, () => void>();
  #bytes = 0;
  #lookAtBytes = 0;
  #stepBytes = 0;

  constructor(parts: CapacityParts) {
    this.#parts = parts;
  }

  join(user: CapacityUser): void {
    const tenant = findTenant(user.stream);
    this.#owners.set(user, tenant === undefined ? user.stream : `tenant ${tenant}`);
  }

  leave(user: CapacityUser): void {
    if (this.#owners.delete(user)) this.count(-user.bytes);
    this.#concerns.get(user)?.();
    this.#concerns.delete(user);
  }

  /** An index has grown or shrunk. If it has grown, any index may have to forget entries before this returns. */
  count(bytes: number): void {
    this.#bytes += bytes;
    if (bytes <= 0) this.#lookAtBytes = Math.min(this.#lookAtBytes, this.#bytes + this.#stepBytes);
    else if (this.#bytes > this.#lookAtBytes) this.#look();
  }

  /** An index has forgotten entries that were still of use. */
  report(user: CapacityUser, count: number): void {
    const { metrics, logger, concerns } = this.#parts;
    const { stream, kind } = user;
    capacityMetrics.forgotten.in(metrics, { index: kind }).add(count);
    if (this.#concerns.has(user)) return;
    const { name, effect } = texts[kind];
    const message = `The heap is too small for all its entries, so it forgets the oldest. ${effect}`;
    const remedy =
      'Look for a publisher of too many topics, move streams to other nodes, or raise --max-old-space-size.';
    logger.warn('the heap is too small for the whole index of a stream', { stream, index: kind, effect, remedy });
    const subject = `the index ${name} of stream ${stream}`;
    this.#concerns.set(user, concerns.raise({ kind: 'at-risk', subject, message, remedy }));
  }

  #look(): void {
    const heap = this.#parts.readHeap?.();
    // Only a small part is forgotten at a time, so that each step is short.
    this.#stepBytes = shareOfHeap('streamIndexStep', heap?.limitBytes ?? Infinity);
    if (heap !== undefined && this.#bytes > shareOfHeap('streamIndexesUnderPressure', heap.limitBytes)) {
      const isNear = findHeapShares(heap, { all: this.#bytes, stored: 0, left: 0 }).used >= nearShare;
      // More than has come, so that the indexes shrink when the rest of the process grows.
      if (isNear || this.#bytes > shareOfHeap('streamIndexes', heap.limitBytes)) this.#free(2 * this.#stepBytes);
    }
    this.#lookAtBytes = this.#bytes + this.#stepBytes;
  }

  /** The largest owner comes first, so a tenant gets no more capacity by more streams. */
  #free(bytes: number): void {
    const sums = new Map<string, number>();
    for (const [user, owner] of this.#owners) sums.set(owner, (sums.get(owner) ?? 0) + user.bytes);
    const all = Array.from(this.#owners, ([user, owner]) => ({ user, sum: sums.get(owner) ?? 0 }));
    all.sort((left, right) => right.sum - left.sum || right.user.bytes - left.user.bytes);
    const goal = this.#bytes - bytes;
    for (const { user } of all) {
      if (this.#bytes <= goal) return;
      // The newest entries are the most useful ones.
      user.forget(Math.min(this.#bytes - goal, user.bytes / 2));
    }
  }
}
