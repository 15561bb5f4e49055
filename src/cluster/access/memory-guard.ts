import type { HeapShares } from './heap-guard.js';
import { lastShare } from '../../base/heap-table.js';

/** All memory of the process. Payloads lie outside of the heap, and the system ends a process that takes too much. */
export interface MemoryReading {
  readonly residentBytes: number;
  /** What its buffers take. */
  readonly externalBytes: number;
  /** The memory of its container or machine. */
  readonly limitBytes: number;
}

/** Queued payloads press on the memory. */
export interface QueuePressure {
  /** They have the same steps as those of the heap. */
  readonly shares: HeapShares;
  /** The steps apply to the owners with at least this number of queued bytes. */
  readonly queuedMin: number;
}

/** Below this part of the memory, the queues of an owner are not the cause of a shortage. */
const ownerShareMin = 0.1;
/** Publishers are stopped this much earlier than stored messages are dropped, because some are still on their way. */
const reserveShare = 0.05;

/** The owners of a node, with the bytes in their queues. */
type Queues = Iterable<{ readonly queued: number }>;

/**
 * Goes by the measured memory, so queues may be as long as fits. `queued` counts a payload once for each session that holds it, so the
 * buffers of the process must show it too.
 */
export function findQueuePressure(memory: MemoryReading, owners: Queues): QueuePressure | undefined {
  const bytesMin = memory.limitBytes * ownerShareMin;
  if (memory.externalBytes < bytesMin) return undefined;
  let largestBytes = 0;
  for (const { queued } of owners) largestBytes = Math.max(largestBytes, queued);
  if (largestBytes < bytesMin) return undefined;
  const share = memory.residentBytes / memory.limitBytes;
  // The memory can be full before a queue becomes heavy. Its publishers are stopped only now, so it needs the reserve too.
  const isInReserve = Math.min(largestBytes, memory.externalBytes) < bytesMin + memory.limitBytes * reserveShare;
  const used = isInReserve && share < lastShare ? 0 : share;
  return { shares: { used, withCopies: share + reserveShare }, queuedMin: Math.max(bytesMin, largestBytes / 2) };
}
