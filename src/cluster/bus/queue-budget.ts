import { toHeapBytes } from '../../base/heap-bytes.ts';
import { shareOfHeap } from '../../base/heap-table.ts';
import { noHeaders, type SharedEvent } from './event.ts';

/**
 * Limits the memory of the events that wait in the queues of all subscriptions of a bus.
 *
 * A queue may grow while it is smaller than the free part of the budget. One stuck subscription therefore takes at most
 * half of it, and any number of them leave room for a burst to a healthy one. Each queue is charged for a whole event,
 * even if it shares the value with others.
 */
export class QueueBudget {
  #freeBytes: number;
  /** The event that was measured last, and its size. All subscriptions are offered an event before the next one. */
  #lastEvent: SharedEvent | undefined;
  #lastBytes = 0;

  constructor(heapLimitBytes: number) {
    this.#freeBytes = shareOfHeap('queuedEvents', heapLimitBytes);
  }

  /** Estimates the memory that an event takes in a queue. */
  measure(event: SharedEvent): number {
    if (event === this.#lastEvent) return this.#lastBytes;
    const { topic, value, headers } = event;
    this.#lastBytes = topic.length + estimateEventBytes(value) + (headers === noHeaders ? 0 : toHeapBytes(headers));
    this.#lastEvent = event;
    return this.#lastBytes;
  }

  /** Whether a queue that holds `queuedBytes` may take `bytes` more. An empty one takes an event of any size. */
  allows(queuedBytes: number, bytes: number): boolean {
    return queuedBytes === 0 || queuedBytes + bytes <= this.#freeBytes;
  }

  charge(bytes: number): void {
    this.#freeBytes -= bytes;
  }

  release(bytes: number): void {
    this.#freeBytes += bytes;
    this.#lastEvent = undefined;
  }
}

/** Estimates the memory of a waiting event with this value. */
export function estimateEventBytes(value: unknown): number {
  try {
    return entryBytes + (value instanceof ArrayBuffer ? value.byteLength : toHeapBytes(value));
  } catch {
    // A getter of the program has thrown. The handler that reads the field will get that error.
    return entryBytes;
  }
}

/** The memory of an event without its value, its entry in a queue, and the async context of its publisher. */
const entryBytes = 256;
