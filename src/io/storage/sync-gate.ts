/**
 * Lets three syncs run at once. Node runs file calls on four threads, which it shares with DNS look-ups: more syncs would stop everything
 * else. One of the places belongs to logs of high priority, so votes and heartbeats of the registry never wait behind bulk writes.
 */
export class SyncGate {
  readonly #waiting: { readonly isHigh: boolean; readonly enter: () => void }[] = [];
  #running = 0;

  /** Runs the work as soon as there is a place. */
  async run(priority: 'high' | 'normal', work: () => Promise<void>): Promise<void> {
    const place = this.enter(priority);
    if (place !== undefined) await place;
    try {
      await work();
    } finally {
      this.leave();
    }
  }

  /** Takes a place, at once or when the result resolves. The caller MUST call `leave` after that. */
  enter(priority: 'high' | 'normal'): Promise<void> | undefined {
    const isHigh = priority === 'high';
    if (!this.#hasPlace(isHigh)) return new Promise((enter) => this.#waiting.push({ isHigh, enter }));
    this.#running += 1;
    return undefined;
  }

  leave(): void {
    this.#running -= 1;
    this.#admit();
  }

  #hasPlace(isHigh: boolean): boolean {
    return this.#running < (isHigh ? placesMax : placesMax - 1);
  }

  #admit(): void {
    const high = this.#waiting.findIndex((one) => one.isHigh);
    const index = high >= 0 ? high : 0;
    const next = this.#waiting[index];
    if (next === undefined || !this.#hasPlace(next.isHigh)) return;
    this.#waiting.splice(index, 1);
    this.#running += 1;
    next.enter();
  }
}

const placesMax = 3;
