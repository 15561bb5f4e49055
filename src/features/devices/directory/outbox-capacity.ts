import { shareOfHeap } from '../../../base/heap-table.js';

/** What the waiting values of one device take of the heap. */
export interface Weighed {
  heapBytes: number;
}

/** Usual reports fit into this, so devices with heavy values cannot take the capacity of the others. */
const freeBytes = 4096;

/** Limits the heap of the latest values that wait on a node. They wait as objects, which can take many times the bytes of their report. */
export class OutboxCapacity {
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(heapLimitBytes: number) {
    this.#bytesMax = shareOfHeap('deviceUpdates', heapLimitBytes);
  }

  /** Counts a change. Returns false, and counts nothing, if the device would grow although there is no capacity. */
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

  /** True if the values of this device should go to its record at once, so that capacity is left for the next ones. */
  isUrgent({ heapBytes }: Weighed): boolean {
    return heapBytes > freeBytes && this.#bytes >= this.#bytesMax / 4;
  }
}
