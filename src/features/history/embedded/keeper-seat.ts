import { CancelSource } from '../../../core/cancel.js';
import { ClusterError, errorText, readField } from '../../../core/errors.js';
import { Listeners } from '../../../core/listeners.js';
import { retryDelayMs } from '../../../core/time/backoff.js';
import { waitFor, waitUntil } from '../../../core/time/waiting.js';
import type { KeeperParts } from './keeper-parts.js';
import { Keeper } from './keeper.js';

const backoff = { backoffMs: 100, backoffMaxMs: 5000 };
/** The first tries usually wait for the new leader of a stream. */
const quietTries = 8;
const loadWaitMs = 2000;

/** Runs a keeper on this node while it is chosen, and a new one after each that fails. */
export class KeeperSeat {
  readonly #parts: KeeperParts;
  readonly #changes = new Listeners<void>();
  #term: CancelSource | undefined;
  #running: Promise<void> = Promise.resolve();
  #keeper: Keeper | undefined;
  #trouble: string | undefined;

  constructor(parts: KeeperParts) {
    this.#parts = parts;
  }

  /** Why the keeper of this node does not run. */
  get trouble(): string | undefined {
    return this.#trouble;
  }

  /** The keeper that runs here now. */
  get keeper(): Keeper | undefined {
    return this.#keeper;
  }

  choose(isChosen: boolean): void {
    if (isChosen === (this.#term !== undefined)) return;
    this.#term?.cancel();
    const term = isChosen ? new CancelSource() : undefined;
    this.#term = term;
    if (term !== undefined) this.#running = this.#running.then(() => this.#serve(term));
  }

  /** Rejects with `unavailable` if no keeper runs here within a moment. */
  async find(): Promise<Keeper> {
    const { clock, streams } = this.#parts;
    await waitUntil(
      clock,
      loadWaitMs,
      () => this.#keeper !== undefined,
      (wake) => this.#changes.add(wake),
    );
    if (this.#keeper !== undefined) return this.#keeper;
    throw new ClusterError(
      'unavailable',
      `history ${streams.history} has no keeper now: ${this.#trouble ?? 'it moves'}`,
    );
  }

  async #serve(term: CancelSource): Promise<void> {
    const { clock, logger, concerns, streams } = this.#parts;
    let clear: (() => void) | undefined;
    for (let tries = 0; !term.cancelled; tries += 1) {
      const sinceMs = clock.now();
      let reason: unknown;
      try {
        this.#keeper = await Keeper.load(this.#parts);
        this.#trouble = undefined;
        clear?.();
        this.#changes.tell();
        reason = await this.#keeper.run(term);
        if (clock.now() - sinceMs > backoff.backoffMaxMs) tries = 0;
      } catch (error) {
        reason = error;
      }
      this.#keeper = undefined;
      if (this.#term !== term) break;
      this.#trouble = errorText(reason);
      const fields = { history: streams.history, error: reason };
      if (tries === quietTries) logger.warn('a history cannot be opened', fields);
      else logger.debug('the keeper of a history begins again', fields);
      if (tries >= quietTries && readField(reason, 'code') !== 'conflict') {
        const remedy = 'Start the nodes that have its streams. It goes on by itself.';
        clear = concerns.raise({
          kind: 'stopped',
          subject: `history ${streams.history}`,
          message: this.#trouble,
          remedy,
        });
      }
      await waitFor(clock, retryDelayMs(backoff, tries), (wake) => term.listen(wake));
    }
    this.#trouble = undefined;
    clear?.();
  }
}
