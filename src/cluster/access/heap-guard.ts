/**
 * The arithmetic of the heap guard, which keeps clients from filling the heap of a node. `Usage` charges estimated heap
 * bytes to each *owner* (a login, or its tenant). It uses these functions to compare the charges with the measured
 * heap, and refuses the largest owners first when the heap runs short.
 */
import { findOwnerBytesMin } from '../../base/heap-table.ts';

/** A measurement of the part of the heap that holds long-lived objects. */
export interface HeapReading {
  /** Used bytes, excluding garbage as far as it is known. */
  readonly liveBytes: number;
  /** The size at which the process runs out of memory. */
  readonly limitBytes: number;
  /** Set if the last full collection was long ago, so part of `liveBytes` may be garbage by now. */
  readonly isOld?: boolean;
}

/** Estimated heap bytes charged to all owners on a node. */
export interface HeldBytes {
  readonly all: number;
  /**
   * The part of `all` that outlives connections, such as stored MQTT sessions. If another node fails, this node takes
   * over a part of that node's stored data, so the same amount again is held in reserve.
   */
  readonly stored: number;
  /**
   * Bytes of the device records that remain after the logins that created them have disconnected. They are not part of
   * `all`. Some may have been freed already, so they are counted only as far as the measured heap confirms them.
   */
  readonly leftover: number;
}

/** The fraction of their capacity that the owners use; 1 means full. */
export interface HeapShares {
  readonly used: number;
  /** Like `used`, plus the reserve for the stored data of a failed node. */
  readonly withReserve: number;
}

/**
 * Computes how full the owners' capacity is. That capacity is the heap that the rest of the process leaves free, so the
 * application's own data alone never causes a client to be refused.
 */
export function findHeapShares(
  { liveBytes, limitBytes, isOld }: HeapReading,
  { all, stored, leftover: left }: HeldBytes,
): HeapShares {
  const ownersBytes = Math.max(all, Math.min(liveBytes, all + left));
  // An old reading may include garbage, so it is no evidence that the rest of the process uses anything.
  const otherBytes = isOld === true ? 0 : Math.max(0, liveBytes - ownersBytes);
  const capacity = Math.max(limitBytes - otherBytes, findOwnerBytesMin(limitBytes));
  return { used: ownersBytes / capacity, withReserve: (ownersBytes + stored) / capacity };
}

/**
 * Checks whether an owner is one of the largest: it has at least half the bytes of the largest, and a minimum share of
 * the heap.
 */
export function isLargeOwner(bytes: number, largestBytes: number, { limitBytes }: HeapReading): boolean {
  return bytes >= Math.max(largestBytes / 2, findOwnerBytesMin(limitBytes));
}
