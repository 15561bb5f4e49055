/**
 * A semaphore that allows three concurrent file syncs (`fsync`) for all logs of a data directory. Node.js runs file
 * operations and DNS lookups on a pool of four threads, so more syncs would block everything else. One of the three
 * slots is reserved for high-priority logs, so that the registry's votes and heartbeats never wait behind bulk writes.
 */
export class SyncGate {
  readonly #waiting: { readonly isHigh: boolean; readonly enter: () => void }[] = [];
  #running = 0;

  /** Runs the work as soon as a slot is free. */
  async run(priority: 'high' | 'normal', work: () => Promise<void>): Promise<void> {
    const slot = this.enter(priority);
    if (slot !== undefined) await slot;
    try {
      await work();
    } finally {
      this.leave();
    }
  }

  /**
   * Acquires a slot. Returns `undefined` if one was free, or else a promise that resolves once it is acquired. The
   * caller MUST call `leave` afterwards.
   */
  enter(priority: 'high' | 'normal'): Promise<void> | undefined {
    const isHigh = priority === 'high';
    if (!this.#hasFreeSlot(isHigh)) return new Promise((enter) => this.#waiting.push({ isHigh, enter }));
    this.#running += 1;
    return undefined;
  }

  leave(): void {
    this.#running -= 1;
    this.#admit();
  }

  #hasFreeSlot(isHigh: boolean): boolean {
    return this.#running < (isHigh ? slotsMax : slotsMax - 1);
  }

  #admit(): void {
    const high = this.#waiting.findIndex((one) => one.isHigh);
    const index = high >= 0 ? high : 0;
    const next = this.#waiting[index];
    if (next === undefined || !this.#hasFreeSlot(next.isHigh)) return;
    this.#waiting.splice(index, 1);
    this.#running += 1;
    next.enter();
  }
}

const slotsMax = 3;
