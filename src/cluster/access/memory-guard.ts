/**
 * Detects when the payloads of queued MQTT messages are about to exhaust the memory of the process. `Usage` calls it
 * with each measurement, and then refuses publishers or stops queues from growing. An *owner* is the login or tenant to
 * which a queue is charged, and a *share* is a fraction of the memory limit.
 */
import type { HeapShares } from './heap-guard.ts';
import { lastResortShare } from '../../base/heap-table.ts';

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
   * How full the memory is, as two fractions that `Usage` compares with the same thresholds as the heap's. The higher
   * one, which includes `reserveShare`, decides when publishers are refused. The lower one, `used`, decides when
   * messages are dropped.
   */
  readonly shares: HeapShares;
  /** The thresholds apply only to owners with at least this many queued bytes. */
  readonly ownerQueuedBytesMin: number;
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
 * Returns the memory pressure, or `undefined` if no owner has queued enough to be its cause. The pressure follows the
 * measured memory, so queues may grow as long as they fit. A payload that many sessions have queued exists once, but
 * `queued` counts it for each session. So the measured size of the buffers must confirm that the queues are large.
 */
export function findQueuePressure(memory: MemoryReading, owners: Queues): QueuePressure | undefined {
  const bytesMin = memory.limitBytes * ownerShareMin;
  if (memory.externalBytes < bytesMin) return undefined;
  let largestBytes = 0;
  for (const { queued } of owners) largestBytes = Math.max(largestBytes, queued);
  if (largestBytes < bytesMin) return undefined;
  const residentShare = memory.residentBytes / memory.limitBytes;
  // Normally publishers are refused some time before messages are dropped. But if something else has already filled the
  // memory, both would begin at the moment when a queue reaches `bytesMin`, and messages in flight would be lost. So
  // `used` is reported as 0 until the queue has grown by a further `reserveShare`, unless the process is about to run
  // out of memory (`lastResortShare`).
  const isJustOverMinimum = Math.min(largestBytes, memory.externalBytes) < bytesMin + memory.limitBytes * reserveShare;
  const used = isJustOverMinimum && residentShare < lastResortShare ? 0 : residentShare;
  return {
    shares: { used, withReserve: residentShare + reserveShare },
    ownerQueuedBytesMin: Math.max(bytesMin, largestBytes / 2),
  };
}
