import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import type { Logger } from '../../base/logger.ts';
import { retryPauseMs } from '../../base/time/retry.ts';

interface PendingRevocationDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Ends a login at the store that holds it. */
  readonly end: (id: string, store: string) => Promise<unknown>;
  /** Lifetime of a login. After this time it has expired anyway, so retrying stops. */
  readonly lifetimeMs: number;
}

const retryMs = 1000;
/** Maximum number of pending ids per store. At the limit, the oldest is dropped. */
const idsMax = 10_000;

/**
 * Retries revocations that could not be stored, so that a logout or a revoked API token takes effect once its store
 * responds again. The store is the node that holds a browser's session, or the registry for a token. Each store has one
 * timer and gets one call at a time.
 */
export class PendingRevocations {
  readonly #parts: PendingRevocationDeps;
  /** The pending ids of each store, with the time at which retrying stops. */
  readonly #pendingByStore = new Map<string, BoundedMap<string, number>>();
  readonly #timers = new Map<string, CancelTimer>();
  #isStopped = false;

  constructor(parts: PendingRevocationDeps) {
    this.#parts = parts;
  }

  add(id: string, store: string): void {
    const { clock, lifetimeMs } = this.#parts;
    const ids = this.#pendingByStore.get(store) ?? new BoundedMap<string, number>(idsMax);
    ids.set(id, clock.now() + lifetimeMs);
    if (this.#pendingByStore.has(store)) return;
    this.#pendingByStore.set(store, ids);
    this.#scheduleRetry(store, ids);
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#timers.values()) cancel();
  }

  #scheduleRetry(store: string, ids: BoundedMap<string, number>, cause?: unknown): void {
    if (this.#isStopped) return;
    const { clock, logger } = this.#parts;
    const attempt = (): void => {
      this.#timers.delete(store);
      this.#endAll(store, ids).catch((error: unknown) => {
        logger.debug('the end of a login is not stored yet', { keeper: store, error });
        this.#scheduleRetry(store, ids, error);
      });
    };
    const pauseMs = retryPauseMs(clock, { budget: 'logins', pause: retryMs }, cause);
    this.#timers.set(store, clock.setTimer(after(clock.now(), pauseMs), attempt));
  }

  /** Ends the pending logins of one store. The loop also visits ids that are added while it awaits. */
  async #endAll(store: string, ids: BoundedMap<string, number>): Promise<void> {
    const { clock, end } = this.#parts;
    for (const [id, untilMs] of ids) {
      if (this.#isStopped) return;
      if (clock.now() < untilMs) await end(id, store);
      ids.delete(id);
    }
    this.#pendingByStore.delete(store);
  }
}
