/** Deadlines are rounded up to this, so that keys share their entries. */
const tickMs = 50;

/** Keys by the time at which to look at them. It costs one reference for each key. Nothing is cancelled: the state of a key says if it is due. */
export class WakeList {
  readonly #keys = new Map<number, string[]>();
  /** The times of `#keys` as a binary heap. */
  readonly #times: number[] = [];

  /** The time at which a deadline is looked at. */
  static round(dueMs: number): number {
    return Math.ceil(dueMs / tickMs) * tickMs;
  }

  /** `Infinity` if the list is empty. */
  get nextMs(): number {
    return this.#times[0] ?? Infinity;
  }

  /** Returns the rounded time. */
  add(key: string, dueMs: number): number {
    const wakeMs = WakeList.round(dueMs);
    const keys = this.#keys.get(wakeMs);
    if (keys === undefined) {
      this.#keys.set(wakeMs, [key]);
      this.#rise(this.#times.length, wakeMs);
    } else keys.push(key);
    return wakeMs;
  }

  /** Removes up to `countMax` keys of the earliest time. */
  take(countMax: number): readonly string[] {
    const keys = this.#keys.get(this.nextMs) ?? [];
    if (keys.length > countMax) return keys.splice(0, countMax);
    this.#keys.delete(this.nextMs);
    this.#removeFirst();
    return keys;
  }

  #removeFirst(): void {
    const times = this.#times;
    const last = times.pop();
    if (last === undefined || times.length === 0) return;
    let hole = 0;
    for (let child = 1; child < times.length; child = 2 * hole + 1) {
      if ((times[child + 1] ?? Infinity) < (times[child] ?? 0)) child += 1;
      times[hole] = times[child] ?? 0;
      hole = child;
    }
    this.#rise(hole, last);
  }

  #rise(start: number, timeMs: number): void {
    const times = this.#times;
    let hole = start;
    for (; hole > 0 && (times[(hole - 1) >> 1] ?? 0) > timeMs; hole = (hole - 1) >> 1) {
      times[hole] = times[(hole - 1) >> 1] ?? 0;
    }
    times[hole] = timeMs;
  }
}
