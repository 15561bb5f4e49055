import { after, type Clock } from '../../core/clock.js';
import { BoundedMap } from '../../core/collections/bounded-map.js';
import type { Unlisten } from '../../core/listeners.js';
import type { Logger } from '../../core/logger.js';

/** How consoles tell each other of the end of a token without the registry. */
export interface TokenNews {
  /** Tells all consoles that answer, also this one. */
  tellEnd(id: string): Promise<unknown>;
  onEnd(handle: (id: string) => void): Unlisten;
}

interface EndedTokenParts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Deletes the token in the registry. */
  readonly remove: (id: string) => Promise<unknown>;
}

const retryMs = 1000;

/** The tokens that were revoked while the registry did not answer. Each console that has heard of one deletes it as soon as it can. */
export class EndedTokens {
  readonly #parts: EndedTokenParts;
  /** At the limit the oldest one is forgotten. */
  readonly #ids = new BoundedMap<string, true>(10_000);
  readonly #timers = new Map<string, () => void>();
  #isStopped = false;

  constructor(parts: EndedTokenParts) {
    this.#parts = parts;
  }

  has(id: string): boolean {
    return this.#ids.has(id);
  }

  add(id: string): void {
    if (this.#ids.has(id)) return;
    this.#ids.set(id, true);
    this.#removeLater(id);
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#timers.values()) cancel();
  }

  #removeLater(id: string): void {
    if (this.#isStopped || !this.#ids.has(id)) return;
    const { clock, logger, remove } = this.#parts;
    const attempt = (): void => {
      this.#timers.delete(id);
      remove(id).catch((error: unknown) => {
        logger.debug('a revoked token is still in the registry', { id, error });
        this.#removeLater(id);
      });
    };
    this.#timers.set(id, clock.setTimer(after(clock.now(), retryMs), attempt));
  }
}
