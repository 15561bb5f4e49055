import { TimerQueue } from '../../../core/time/timer-queue.js';

/** Deadlines are rounded up to this, so that keys share their entries. */
const tickMs = 50;

/** Keys by the time at which to look at them. It costs one reference for each key. Nothing is cancelled: the state of a key says if it is due. */
export class WakeList {
  readonly #keys = new Map<number, string[]>();
  readonly #queue = new TimerQueue<string[]>();

  /** The time at which a deadline is looked at. */
  static round(dueMs: number): number {
    return Math.ceil(dueMs / tickMs) * tickMs;
  }

  /** `Infinity` if the list is empty. */
  get nextMs(): number {
    return this.#queue.nextMs;
  }

  /** Returns the rounded time. */
  add(key: string, dueMs: number): number {
    const wakeMs = WakeList.round(dueMs);
    const keys = this.#keys.get(wakeMs);
    if (keys === undefined) {
      const added = [key];
      this.#keys.set(wakeMs, added);
      this.#queue.add(wakeMs, added);
    } else keys.push(key);
    return wakeMs;
  }

  /** Removes up to `countMax` keys of the earliest time. */
  take(countMax: number): readonly string[] {
    const keys = this.#queue.peek() ?? [];
    if (keys.length > countMax) return keys.splice(0, countMax);
    this.#keys.delete(this.nextMs);
    this.#queue.take();
    return keys;
  }
}
