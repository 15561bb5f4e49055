import { TimerQueue } from '../../../../base/time/timer-queue.js';

interface Waiting {
  readonly name: string;
  readonly dueMs: number;
}

/** The devices that wait for a write, each with its time. It holds a limited number; the caller finds the others again in their records. */
export class DueNames {
  readonly #limits: { readonly readyMax: number; readonly waitingMax: number };
  readonly #ready = new Set<string>();
  readonly #waiting = new Map<string, Waiting>();
  /** It also has items that were replaced or deleted. */
  readonly #queue = new TimerQueue<Waiting>();

  constructor(limits: { readonly readyMax: number; readonly waitingMax: number }) {
    this.#limits = limits;
  }

  /** The entries that take memory. */
  get size(): number {
    return this.#ready.size + this.#queue.size;
  }

  /** There is capacity for many more that are due at once. */
  get hasCapacity(): boolean {
    return this.#ready.size <= this.#limits.readyMax / 2;
  }

  /** No waiting name is due before this time. It is infinite if none waits. */
  get nextMs(): number {
    return this.#queue.nextMs;
  }

  /** Replaces the time of a name. Returns false if there is no capacity for it. */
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
      this.#queue.keep((one) => this.#waiting.get(one.name) === one);
    }
  }

  /** Removes a name that is due. A first write comes before a repetition, so that devices which never answer delay no others. */
  take(nowMs: number): string | undefined {
    for (const name of this.#ready) if (this.#ready.delete(name)) return name;
    for (let one = this.#queue.take(nowMs); one !== undefined; one = this.#queue.take(nowMs)) {
      if (this.#waiting.get(one.name) === one && this.#waiting.delete(one.name)) return one.name;
    }
    return undefined;
  }
}
