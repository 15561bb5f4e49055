import { TimerQueue } from '../../../base/time/timer-queue.js';
import type { WorkItem } from './work-list.js';

/** Events that wait for their next delivery, the earliest first. An event that stopped resting meanwhile is skipped. */
export class RestHeap {
  readonly #queue = new TimerQueue<WorkItem>();

  add(item: WorkItem): void {
    this.#queue.add(item.dueMs, item);
  }

  /** The earliest time; infinite when nothing rests. */
  get nextMs(): number {
    this.#dropStale();
    return this.#queue.nextMs;
  }

  /** Removes and returns an event whose time has come. */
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
