import { must } from '../../../base/assert.ts';
import { TimerQueue } from '../../../base/time/timer-queue.ts';

/** Deadlines are rounded up to a multiple of this, so that many keys share one timer entry. */
const tickMs = 50;

interface DueKeys {
  readonly keys: string[];
  takenCount: number;
}

/**
 * The timer queue of a stateful rule: its keys, such as device ids, ordered by the time at which to check their windows
 * and alarms. Each key costs one reference. Entries are never cancelled: the state of a key says whether it is really
 * due.
 */
export class WakeList {
  readonly #keys = new Map<number, DueKeys>();
  readonly #queue = new TimerQueue<DueKeys>();

  /** Returns the time at which a deadline is checked. */
  static round(dueMs: number): number {
    return Math.ceil(dueMs / tickMs) * tickMs;
  }

  /** The earliest wake time, or `Infinity` if the list is empty. */
  get nextMs(): number {
    return this.#queue.nextMs;
  }

  /** Schedules a key, and returns the rounded time. */
  add(key: string, dueMs: number): number {
    const wakeMs = WakeList.round(dueMs);
    const due = this.#keys.get(wakeMs);
    if (due === undefined) {
      const added = { keys: [key], takenCount: 0 };
      this.#keys.set(wakeMs, added);
      this.#queue.add(wakeMs, added);
    } else due.keys.push(key);
    return wakeMs;
  }

  /** Removes and returns the first key with the earliest time. The list MUST NOT be empty. */
  take(): string {
    const due = must(this.#queue.peek(), 'a key to wake');
    const key = must(due.keys[due.takenCount], 'a key to wake');
    due.takenCount += 1;
    if (due.takenCount < due.keys.length) return key;
    this.#keys.delete(this.nextMs);
    this.#queue.take();
    return key;
  }
}
