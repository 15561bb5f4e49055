import { TimerQueue } from '../../../../base/time/timer-queue.ts';

interface Waiting {
  readonly name: string;
  readonly dueMs: number;
}

/**
 * Bounded queue of the names of devices that wait for a write of their desired values, each with its due time. The
 * caller finds the devices that do not fit by scanning their records again.
 */
export class DueNames {
  readonly #limits: { readonly readyMax: number; readonly waitingMax: number };
  /** Names that were already due when they were added. */
  readonly #ready = new Set<string>();
  readonly #waiting = new Map<string, Waiting>();
  /** Orders `#waiting` by due time. It also holds stale items, which were replaced or deleted. */
  readonly #queue = new TimerQueue<Waiting>();

  constructor(limits: { readonly readyMax: number; readonly waitingMax: number }) {
    this.#limits = limits;
  }

  /** Number of entries in memory, including stale ones. */
  get size(): number {
    return this.#ready.size + this.#queue.size;
  }

  /** Whether there is room for many more names that are already due. */
  get hasCapacity(): boolean {
    return this.#ready.size <= this.#limits.readyMax / 2;
  }

  /** Lower bound on the due time of the names that are not yet ready. Infinite if there are none. */
  get nextMs(): number {
    return this.#queue.nextMs;
  }

  /** Sets or replaces the due time of a name. Returns false if the queue is full. */
  set(name: string, dueMs: number, nowMs: number): boolean {
    const isDue = dueMs <= nowMs;
    if (isDue ? this.#ready.has(name) : this.#waiting.get(name)?.dueMs === dueMs) return true;
    this.delete(name);
    if (isDue ? this.#ready.size >= this.#limits.readyMax : this.#waiting.size >= this.#limits.waitingMax) return false;
    if (isDue) this.#ready.add(name);
    else {
      const waiting = { name, dueMs };
      this.#waiting.set(name, waiting);
      this.#queue.add(dueMs, waiting);
    }
    return true;
  }

  delete(name: string): void {
    this.#ready.delete(name);
    if (this.#waiting.delete(name) && this.#queue.size > 2 * this.#waiting.size) {
      this.#queue.keep((entry) => this.#waiting.get(entry.name) === entry);
    }
  }

  /**
   * Removes and returns a name that is due. First writes come before retries, so that devices that never reply do not
   * delay the others.
   */
  take(nowMs: number): string | undefined {
    for (const name of this.#ready) if (this.#ready.delete(name)) return name;
    for (let entry = this.#queue.take(nowMs); entry !== undefined; entry = this.#queue.take(nowMs)) {
      if (this.#waiting.get(entry.name) === entry && this.#waiting.delete(entry.name)) return entry.name;
    }
    return undefined;
  }
}
