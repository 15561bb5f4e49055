import { shareOfHeap } from '../../../base/heap-table.ts';

/**
 * The size limits of an embedded history. Its leader reads reports from a stream (the inbox) into a buffer, and flushes
 * that to disk as tables of pages. Tests lower the limits, so that little data exercises every code path.
 */
export interface StoreSizes {
  /** Heap limit of one buffer of unflushed data. During a flush, a leader has two such buffers. */
  readonly bufferBytes: number;
  /** Size of the cache of pages and indexes. */
  readonly cacheBytes: number;
  /** Heap limit of the device list. Above it, `write` rejects new devices. */
  readonly deviceListBytes: number;
  /** Size at which a page is ended. */
  readonly pageBytes: number;
  /** Number of pages at which a table is ended. */
  readonly tablePages: number;
  /**
   * Bytes of obsolete data that are tolerated in a stream of pages. A stream can only delete its oldest records, so
   * freeing more requires copying the tables that come before the obsolete data.
   */
  readonly slackBytes: number;
}

const mebibyte = 1024 * 1024;

/** Returns the sizes for a process with this heap limit. */
export function findStoreSizes(heapLimitBytes: number = 1024 * mebibyte): StoreSizes {
  const freshBytes = shareOfHeap('historyUnflushed', heapLimitBytes);
  const cacheBytes = Math.min(32 * mebibyte, freshBytes);
  const namesBytes = shareOfHeap('historyNames', heapLimitBytes);
  return {
    bufferBytes: freshBytes,
    cacheBytes,
    deviceListBytes: namesBytes,
    pageBytes: 32 * 1024,
    tablePages: 2048,
    slackBytes: 16 * mebibyte,
  };
}

/** Divides the memory among the partitions, because one node may lead all of them. */
export function toPartitionSizes(sizes: StoreSizes, count: number): StoreSizes {
  const { bufferBytes: freshBytes, cacheBytes, deviceListBytes: namesBytes, slackBytes } = sizes;
  return {
    ...sizes,
    bufferBytes: freshBytes / count,
    cacheBytes: cacheBytes / count,
    deviceListBytes: namesBytes / count,
    slackBytes: slackBytes / count,
  };
}

/**
 * A leader flushes after reading this multiple of `bufferBytes` from the inbox, however little of that it had to store.
 */
export const inboxBytesPerBufferByte = 4;

/**
 * Lowers `bufferBytes` so that a flush starts when the inbox is a quarter full, because only a flush frees space in it.
 */
export function fitToInbox(sizes: StoreSizes, inboxBytesMax: number): StoreSizes {
  return { ...sizes, bufferBytes: Math.min(sizes.bufferBytes, inboxBytesMax / 4 / inboxBytesPerBufferByte) };
}
