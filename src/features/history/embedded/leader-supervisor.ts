import { CancelSource } from '../../../base/cancel.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { waitFor, waitUntil } from '../../../base/time/waiting.ts';
import type { LeaderParts } from './leader-parts.ts';
import { HistoryLeader } from './history-leader.ts';

const backoff = { backoffMs: 100, backoffMaxMs: 5000 };
/** Number of failed attempts before a warning is raised. The first ones usually just wait for a stream's new leader. */
const attemptsBeforeWarning = 8;
/** How long `find` waits for the leader to load. */
const loadWaitMs = 2000;

/**
 * Runs a `HistoryLeader`, which compacts an embedded history and serves its queries, while this node is chosen to lead.
 * It starts a new one, with backoff, whenever it fails. A term is one uninterrupted period in which the node is chosen.
 */
export class LeaderSupervisor {
  readonly #parts: LeaderParts;
  readonly #changes = new Listeners<void>();
  /** Set while this node is chosen to lead, and cancelled when that ends. */
  #term: CancelSource | undefined;
  /** Chains the terms, so that one starts only after the previous one has ended. */
  #running: Promise<void> = Promise.resolve();
  #leader: HistoryLeader | undefined;
  #errorMessage: string | undefined;
  #isRetired = false;

  constructor(parts: LeaderParts) {
    this.#parts = parts;
  }

  /** Why this node's leader is not running, if it has failed. */
  get trouble(): string | undefined {
    return this.#errorMessage;
  }

  /** The leader that is currently running on this node. */
  get leader(): HistoryLeader | undefined {
    return this.#leader;
  }

  /** Whether the history was replaced or removed, so that this supervisor will never have a leader again. */
  get isRetired(): boolean {
    return this.#isRetired;
  }

  retire(): void {
    this.#isRetired = true;
    this.#changes.tell();
  }

  setChosen(isChosen: boolean): void {
    if (isChosen === (this.#term !== undefined)) return;
    this.#term?.cancel();
    const term = isChosen ? new CancelSource() : undefined;
    this.#term = term;
    if (term !== undefined) this.#running = this.#running.then(() => this.#runTerm(term));
  }

  /** Waits briefly for a leader on this node. Rejects with `unavailable` if there is none. */
  async find(): Promise<HistoryLeader> {
    const { clock, streams } = this.#parts;
    await waitUntil(
      clock,
      loadWaitMs,
      () => this.#leader !== undefined || this.#isRetired,
      (wake) => this.#changes.add(wake),
    );
    if (this.#leader !== undefined) return this.#leader;
    throw new ClusterError(
      'unavailable',
      `history ${streams.history} has no leader now: ${this.#errorMessage ?? 'it moves'}`,
    );
  }

  async #runTerm(term: CancelSource): Promise<void> {
    const { clock, logger, health: concerns, streams } = this.#parts;
    let clearWarning: (() => void) | undefined;
    // Ask that the history's streams are led by this node too, until the term ends.
    term.listen(streams.preferAsLeaders());
    for (let tries = 0; !term.cancelled; tries += 1) {
      const sinceMs = clock.now();
      let reason: unknown;
      try {
        this.#leader = await HistoryLeader.load(this.#parts);
        this.#errorMessage = undefined;
        clearWarning?.();
        this.#changes.tell();
        reason = await this.#leader.run(term);
        // A leader that ran for a while resets the backoff.
        if (clock.now() - sinceMs > backoff.backoffMaxMs) tries = 0;
      } catch (error) {
        reason = error;
      }
      this.#leader = undefined;
      if (this.#term !== term) break;
      this.#errorMessage = errorText(reason);
      const fields = { history: streams.history, error: reason };
      if (tries === attemptsBeforeWarning) logger.warn('a history cannot be opened', fields);
      else logger.debug('the leader of a history begins again', fields);
      // `conflict` only means that another leader has committed, which needs no operator.
      if (tries >= attemptsBeforeWarning && readField(reason, 'code') !== 'conflict') {
        const remedy = 'Start the nodes that have its streams. It resumes automatically.';
        clearWarning = concerns.raise({
          kind: 'stopped',
          subject: `history ${streams.history}`,
          message: this.#errorMessage,
          remedy,
        });
      }
      await waitFor(clock, retryDelayMs(backoff, tries), (wake) => term.listen(wake));
    }
    this.#errorMessage = undefined;
    clearWarning?.();
  }
}
