import { findOwnerBytesMin } from '../../base/heap-table.js';

/** The part of the heap in which objects stay. */
export interface HeapReading {
  /** Without garbage, as far as that is known. */
  readonly liveBytes: number;
  /** The size at which the process ends. */
  readonly limitBytes: number;
  /** The last full collection was long ago, so `liveBytes` may be garbage by now. */
  readonly isOld?: boolean;
}

/** What the owners of a node hold, in estimated bytes of the heap. */
export interface HeldBytes {
  readonly all: number;
  /** The part that is stored. It counts twice, because a node may have to load as much again from the copies of another one. */
  readonly stored: number;
  /** What they have left behind, beside `all`. It may be gone, so it counts only as far as the heap shows it. */
  readonly left: number;
}

/** How much of their capacity the owners use; 1 is all of it. */
export interface HeapShares {
  readonly used: number;
  /** With what is stored counted twice. */
  readonly withCopies: number;
}

/** The capacity of the owners is what the rest of the process leaves. So the data of a program alone never refuses a client. */
export function findHeapShares(
  { liveBytes, limitBytes, isOld }: HeapReading,
  { all, stored, left }: HeldBytes,
): HeapShares {
  const own = Math.max(all, Math.min(liveBytes, all + left));
  const others = isOld === true ? 0 : Math.max(0, liveBytes - own);
  const capacity = Math.max(limitBytes - others, findOwnerBytesMin(limitBytes));
  return { used: own / capacity, withCopies: (own + stored) / capacity };
}

/** Says whether an owner is one of the largest. */
export function isLargeOwner(bytes: number, largestBytes: number, { limitBytes }: HeapReading): boolean {
  return bytes >= Math.max(largestBytes / 2, findOwnerBytesMin(limitBytes));
}
