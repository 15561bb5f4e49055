import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import type { Logger } from '../../base/logger.js';
import { retryPauseMs } from '../../base/time/retry.js';

interface PendingEndParts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Ends a login at its store. */
  readonly end: (id: string, store: string) => Promise<unknown>;
  /** After this time a login has ended by itself. */
  readonly lifeMs: number;
}

const retryMs = 1000;
/** For each store. At the limit the oldest one is forgotten. */
const idsMax = 10_000;

/** Ends logins whose store, a node or the registry, has not answered. Each store costs one timer, and gets one call at a time. */
export class PendingEnds {
  readonly #parts: PendingEndParts;
  /** By store: the ids, with the time at which each is given up. */
  readonly #waiting = new Map<string, BoundedMap<string, number>>();
  readonly #timers = new Map<string, CancelTimer>();
  #isStopped = false;

  constructor(parts: PendingEndParts) {
    this.#parts = parts;
  }

  add(id: string, store: string): void {
    const { clock, lifeMs } = this.#parts;
    const ids = this.#waiting.get(store) ?? new BoundedMap<string, number>(idsMax);
    ids.set(id, clock.now() + lifeMs);
    if (this.#waiting.has(store)) return;
    this.#waiting.set(store, ids);
    this.#endLater(store, ids);
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#timers.values()) cancel();
  }

  #endLater(store: string, ids: BoundedMap<string, number>, cause?: unknown): void {
    if (this.#isStopped) return;
    const { clock, logger } = this.#parts;
    const attempt = (): void => {
      this.#timers.delete(store);
      this.#endAll(store, ids).catch((error: unknown) => {
        logger.debug('the end of a login is not stored yet', { keeper: store, error });
        this.#endLater(store, ids, error);
      });
    };
    const pauseMs = retryPauseMs(clock, { budget: 'logins', pause: retryMs }, cause);
    this.#timers.set(store, clock.setTimer(after(clock.now(), pauseMs), attempt));
  }

  /** The loop also visits the ids that are added while it waits. */
  async #endAll(store: string, ids: BoundedMap<string, number>): Promise<void> {
    const { clock, end } = this.#parts;
    for (const [id, untilMs] of ids) {
      if (this.#isStopped) return;
      if (clock.now() < untilMs) await end(id, store);
      ids.delete(id);
    }
    this.#waiting.delete(store);
  }
}
