import { CancelSource } from '../../../base/cancel.js';
import { ClusterError, errorText, readField } from '../../../base/errors.js';
import { Listeners } from '../../../base/listeners.js';
import { retryDelayMs } from '../../../base/time/backoff.js';
import { waitFor, waitUntil } from '../../../base/time/waiting.js';
import type { LeaderParts } from './leader-parts.js';
import { HistoryLeader } from './history-leader.js';

const backoff = { backoffMs: 100, backoffMaxMs: 5000 };
/** The first tries usually wait for the new leader of a stream. */
const quietTries = 8;
const loadWaitMs = 2000;

/** Runs the leader of a history on this node while it is chosen, and a new one after each that fails. */
export class LeaderSeat {
  readonly #parts: LeaderParts;
  readonly #changes = new Listeners<void>();
  #term: CancelSource | undefined;
  #running: Promise<void> = Promise.resolve();
  #leader: HistoryLeader | undefined;
  #trouble: string | undefined;

  constructor(parts: LeaderParts) {
    this.#parts = parts;
  }

  /** Why the leader of this node does not run. */
  get trouble(): string | undefined {
    return this.#trouble;
  }

  /** The leader that runs here now. */
  get leader(): HistoryLeader | undefined {
    return this.#leader;
  }

  choose(isChosen: boolean): void {
    if (isChosen === (this.#term !== undefined)) return;
    this.#term?.cancel();
    const term = isChosen ? new CancelSource() : undefined;
    this.#term = term;
    if (term !== undefined) this.#running = this.#running.then(() => this.#serve(term));
  }

  /** Rejects with `unavailable` if no leader runs here within a moment. */
  async find(): Promise<HistoryLeader> {
    const { clock, streams } = this.#parts;
    await waitUntil(
      clock,
      loadWaitMs,
      () => this.#leader !== undefined,
      (wake) => this.#changes.add(wake),
    );
    if (this.#leader !== undefined) return this.#leader;
    throw new ClusterError(
      'unavailable',
      `history ${streams.history} has no leader now: ${this.#trouble ?? 'it moves'}`,
    );
  }

  async #serve(term: CancelSource): Promise<void> {
    const { clock, logger, concerns, streams } = this.#parts;
    let clear: (() => void) | undefined;
    term.listen(streams.preferAsLeaders());
    for (let tries = 0; !term.cancelled; tries += 1) {
      const sinceMs = clock.now();
      let reason: unknown;
      try {
        this.#leader = await HistoryLeader.load(this.#parts);
        this.#trouble = undefined;
        clear?.();
        this.#changes.tell();
        reason = await this.#leader.run(term);
        if (clock.now() - sinceMs > backoff.backoffMaxMs) tries = 0;
      } catch (error) {
        reason = error;
      }
      this.#leader = undefined;
      if (this.#term !== term) break;
      this.#trouble = errorText(reason);
      const fields = { history: streams.history, error: reason };
      if (tries === quietTries) logger.warn('a history cannot be opened', fields);
      else logger.debug('the leader of a history begins again', fields);
      if (tries >= quietTries && readField(reason, 'code') !== 'conflict') {
        const remedy = 'Start the nodes that have its streams. It resumes automatically.';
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
