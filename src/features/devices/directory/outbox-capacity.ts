import { shareOfHeap } from '../../../base/heap-table.ts';

/** The heap usage of the pending values of one device. */
export interface Weighed {
  heapBytes: number;
}

/**
 * Bytes per device that do not count towards the limit. Typical reports fit into this, so devices with large values
 * cannot crowd out the others.
 */
const freeBytes = 4096;

/**
 * Maximum number of devices in the outbox up to which values wait for a checkpoint. A new backup must be sent all of
 * them while reports wait, and a backup must write all of them after a crash.
 */
const checkpointDevicesMax = 30_000;

/**
 * Limits the heap used by the latest values that wait in a node's outbox to be written to the records of their devices.
 * They are held as objects, which can take many times the size of their report. The outbox drops a value for which
 * there is no capacity.
 */
export class OutboxCapacity {
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(heapLimitBytes: number) {
    this.#bytesMax = shareOfHeap('deviceUpdates', heapLimitBytes);
  }

  /**
   * Accounts for a change in size. Returns false, and changes nothing, if the device would grow while the limit is
   * reached.
   */
  change(device: Weighed, bytes: number): boolean {
    const counted = Math.max(0, device.heapBytes + bytes - freeBytes) - Math.max(0, device.heapBytes - freeBytes);
    if (counted > 0 && this.#bytes >= this.#bytesMax) return false;
    this.#bytes += counted;
    device.heapBytes += bytes;
    return true;
  }

  release(device: Weighed): void {
    this.change(device, -device.heapBytes);
  }

  /**
   * True if this device's values may stay for minutes in an outbox with this many devices. They must be few, because
   * each report sends all pending values of its device to the backup.
   */
  canAwaitCheckpoint({ heapBytes }: Weighed, devices: number): boolean {
    return heapBytes <= freeBytes && devices <= Math.min(checkpointDevicesMax, this.#bytesMax / freeBytes);
  }

  /** True if this device's values should be sent to its record immediately, to leave capacity for the next ones. */
  isUrgent({ heapBytes }: Weighed): boolean {
    return heapBytes > freeBytes && this.#bytes >= this.#bytesMax / 4;
  }
}
