import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import { BoundedMap } from '../../core/collections/bounded-map.js';
import type { Logger } from '../../core/logger.js';

interface PendingEndParts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Ends a login at its keeper. */
  readonly end: (id: string, keeper: string) => Promise<unknown>;
  /** After this time a login has ended by itself. */
  readonly lifeMs: number;
}

const retryMs = 1000;
/** For each keeper. At the limit the oldest one is forgotten. */
const idsMax = 10_000;

/** Ends logins whose keeper, a node or the registry, has not answered. Each keeper costs one timer, and gets one call at a time. */
export class PendingEnds {
  readonly #parts: PendingEndParts;
  /** By keeper: the ids, with the time at which each is given up. */
  readonly #waiting = new Map<string, BoundedMap<string, number>>();
  readonly #timers = new Map<string, CancelTimer>();
  #isStopped = false;

  constructor(parts: PendingEndParts) {
    this.#parts = parts;
  }

  add(id: string, keeper: string): void {
    const { clock, lifeMs } = this.#parts;
    const ids = this.#waiting.get(keeper) ?? new BoundedMap<string, number>(idsMax);
    ids.set(id, clock.now() + lifeMs);
    if (this.#waiting.has(keeper)) return;
    this.#waiting.set(keeper, ids);
    this.#endLater(keeper, ids);
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#timers.values()) cancel();
  }

  #endLater(keeper: string, ids: BoundedMap<string, number>): void {
    if (this.#isStopped) return;
    const { clock, logger } = this.#parts;
    const attempt = (): void => {
      this.#timers.delete(keeper);
      this.#endAll(keeper, ids).catch((error: unknown) => {
        logger.debug('the end of a login is not stored yet', { keeper, error });
        this.#endLater(keeper, ids);
      });
    };
    this.#timers.set(keeper, clock.setTimer(after(clock.now(), retryMs), attempt));
  }

  /** The loop also visits the ids that are added while it waits. */
  async #endAll(keeper: string, ids: BoundedMap<string, number>): Promise<void> {
    const { clock, end } = this.#parts;
    for (const [id, untilMs] of ids) {
      if (this.#isStopped) return;
      if (clock.now() < untilMs) await end(id, keeper);
      ids.delete(id);
    }
    this.#waiting.delete(keeper);
  }
}
