import { shareOfHeap } from '../../../base/heap-table.js';

/** The sizes of an embedded store. Tests make them small, so that little data takes every path. */
export interface StoreSizes {
  /** The heap of what is not flushed. A leader has up to twice as much, while it flushes. */
  readonly freshBytes: number;
  readonly cacheBytes: number;
  /** The heap of the list of devices, above which `write` refuses new ones. */
  readonly namesBytes: number;
  readonly pageBytes: number;
  readonly tablePages: number;
  /** See `PlanState.slackBytes`. */
  readonly slackBytes: number;
}

const mebibyte = 1024 * 1024;

/** The sizes for a process with this much heap. */
export function findStoreSizes(heapLimitBytes: number = 1024 * mebibyte): StoreSizes {
  const freshBytes = shareOfHeap('historyUnflushed', heapLimitBytes);
  const cacheBytes = Math.min(32 * mebibyte, freshBytes);
  const namesBytes = shareOfHeap('historyNames', heapLimitBytes);
  return { freshBytes, cacheBytes, namesBytes, pageBytes: 32 * 1024, tablePages: 2048, slackBytes: 16 * mebibyte };
}

/** One node may lead all partitions, so they divide the memory. */
export function toPartitionSizes(sizes: StoreSizes, count: number): StoreSizes {
  const { freshBytes, cacheBytes, namesBytes, slackBytes } = sizes;
  return {
    ...sizes,
    freshBytes: freshBytes / count,
    cacheBytes: cacheBytes / count,
    namesBytes: namesBytes / count,
    slackBytes: slackBytes / count,
  };
}

/** A leader flushes when it has read this many times `freshBytes` of the inbox, however little of it was worth keeping. */
export const inboxPerFreshByte = 4;

/** Only a flush makes space in the inbox, so it must come long before the inbox is full: at a quarter. */
export function fitToInbox(sizes: StoreSizes, inboxBytesMax: number): StoreSizes {
  return { ...sizes, freshBytes: Math.min(sizes.freshBytes, inboxBytesMax / 4 / inboxPerFreshByte) };
}
