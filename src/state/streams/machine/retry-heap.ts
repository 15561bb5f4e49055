import { TimerQueue } from '../../../base/time/timer-queue.ts';
import type { WorkItem } from './work-list.ts';

/**
 * The events of a consumer that wait for their retry delay (the state `resting`), earliest first. An event that has
 * left that state meanwhile, for example by a late acknowledgement, is skipped.
 */
export class RetryHeap {
  readonly #queue = new TimerQueue<WorkItem>();

  add(item: WorkItem): void {
    this.#queue.add(item.dueMs, item);
  }

  /** The earliest due time; infinite if the heap is empty. */
  get nextMs(): number {
    this.#dropStale();
    return this.#queue.nextMs;
  }

  /** Removes and returns an event that is due. */
  take(now: number): WorkItem | undefined {
    this.#dropStale();
    return this.#queue.take(now);
  }

  #dropStale(): void {
    for (let first = this.#queue.peek(); first !== undefined; first = this.#queue.peek()) {
      if (first.state === 'resting' && first.dueMs === this.#queue.nextMs) return;
      this.#queue.take();
    }
  }
}
