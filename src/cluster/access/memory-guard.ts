/**
 * Detects when the payloads of queued MQTT messages are about to exhaust the memory of the process. `Usage` calls it
 * with each measurement, and then refuses publishers or stops queues from growing. An *owner* is the login or tenant to
 * which a queue is charged, and a *share* is a fraction of the memory limit.
 */
import type { HeapShares } from './heap-guard.js';
import { lastResortShare } from '../../base/heap-table.js';

/**
 * A measurement of the whole process's memory. Payloads live outside the heap, and the operating system kills a process
 * that takes too much.
 */
export interface MemoryReading {
  readonly residentBytes: number;
  /** Bytes in the process's buffers. */
  readonly externalBytes: number;
  /** The memory of the container or machine. */
  readonly limitBytes: number;
}

/** The memory pressure that queued payloads cause. */
export interface QueuePressure {
  /**
   * How full the memory is, as two fractions that are compared with the same thresholds as the heap's. `withCopies` is
   * the higher one: here it includes `reserveShare`, and decides when publishers are refused. `used` decides when
   * messages are dropped.
   */
  readonly shares: HeapShares;
  /** The thresholds apply only to owners with at least this many queued bytes. */
  readonly queuedMin: number;
}

/** Below this fraction of the memory, the queues of an owner are not considered the cause of a shortage. */
const ownerShareMin = 0.1;
/**
 * Publishers are refused this much earlier than stored messages are dropped, because some messages are still in flight.
 */
const reserveShare = 0.05;

/** The owners of a node, with the bytes in their queues. */
type Queues = Iterable<{ readonly queued: number }>;

/**
 * Returns the memory pressure, or `undefined` if no queue is large enough to be its cause. It uses the measured memory,
 * so queues may grow as long as they fit. `queued` counts a shared payload once per session, so the measured buffers
 * must be large too.
 */
export function findQueuePressure(memory: MemoryReading, owners: Queues): QueuePressure | undefined {
  const bytesMin = memory.limitBytes * ownerShareMin;
  if (memory.externalBytes < bytesMin) return undefined;
  let largestBytes = 0;
  for (const { queued } of owners) largestBytes = Math.max(largestBytes, queued);
  if (largestBytes < bytesMin) return undefined;
  const share = memory.residentBytes / memory.limitBytes;
  // The memory can be full before a queue counts as large, and its publishers are refused only from then on. Let such a
  // queue grow by the reserve before messages are dropped, unless usage has reached `lastResortShare`, the last threshold
  // before a crash.
  const isInReserve = Math.min(largestBytes, memory.externalBytes) < bytesMin + memory.limitBytes * reserveShare;
  const used = isInReserve && share < lastResortShare ? 0 : share;
  return { shares: { used, withCopies: share + reserveShare }, queuedMin: Math.max(bytesMin, largestBytes / 2) };
}
