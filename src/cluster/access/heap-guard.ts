/** The part of the heap in which objects stay. */
export interface HeapReading {
  /** Without garbage, as far as that is known. */
  readonly liveBytes: number;
  /** The size at which the process ends. */
  readonly limitBytes: number;
}

/** What the owners of a node hold, in estimated bytes of the heap. */
export interface HeldBytes {
  readonly all: number;
  /** The part that is stored. It counts twice, because a node may have to load as much again from the copies of another one. */
  readonly stored: number;
}

/** `near`: the largest owners get nothing new. `full`: nobody does. */
export type HeapLevel = 'normal' | 'near' | 'full';

const nearShare = 0.7;
const fullShare = 0.85;
/** To refuse a smaller owner would not help the node. */
const ownerShareMin = 0.02;

/** The estimate counts too, because a reading is only as new as the last collection of garbage. */
export function findHeapLevel({ liveBytes, limitBytes }: HeapReading, { all, stored }: HeldBytes): HeapLevel {
  const used = Math.max(liveBytes, all);
  if (used >= limitBytes * fullShare) return 'full';
  return used + stored >= limitBytes * nearShare ? 'near' : 'normal';
}

/** Says whether an owner is one of the largest. */
export function isLargeOwner(bytes: number, largestBytes: number, { limitBytes }: HeapReading): boolean {
  return bytes >= Math.max(largestBytes / 2, limitBytes * ownerShareMin);
}
