import { errorText, readField } from '../../../base/errors.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { historyStreamKinds } from './history-streams.ts';
import type { LeaderParts } from './leader-parts.ts';

const backoff = { backoffMs: 500, backoffMaxMs: 60_000 };
/**
 * Backoff for lack of space. It is short, because such work is refused before it writes, so an attempt costs little.
 */
const diskFullBackoff = { ...backoff, backoffMaxMs: 4000 };
/** Maximum retry delay while a caller waits for the work. */
const hurriedPauseMs = 4000;
/**
 * Number of consecutive failures at which a warning is raised. The first ones usually come from a stream changing its
 * leader.
 */
const failuresBeforeWarning = 3;

/**
 * Tracks the consecutive failures of one kind of background work of an embedded history, such as compaction. They delay
 * the next attempt, and eventually raise a warning in `scalebus status`.
 */
export class FailureTracker {
  readonly #parts: LeaderParts;
  readonly #workName: string;
  /** Total number of failures for lack of space. Never reset. */
  diskFullCount = 0;
  #count = 0;
  #failedAtMs = -Infinity;
  #retryAtMs = -Infinity;
  /** Leaders and replicas of the history's streams at the last failure, as JSON. */
  #placement = '';
  #lastError: unknown;
  #clearWarning: (() => void) | undefined;

  constructor(parts: LeaderParts, work: 'compaction' | 'merging and erasure' | 'search for the devices') {
    this.#parts = parts;
    this.#workName = work;
  }

  /** The last error, or `undefined` after a success. */
  get last(): unknown {
    return this.#lastError;
  }

  get isOutOfSpace(): boolean {
    return readField(this.#lastError, 'code') === 'disk-full';
  }

  /** Ends the retry delay if the work failed for lack of space, and shortens it otherwise. */
  hurry(): void {
    this.#retryAtMs = this.isOutOfSpace ? -Infinity : Math.min(this.#retryAtMs, this.#failedAtMs + hurriedPauseMs);
  }

  /**
   * Whether the retry delay is over. It ends early when a stream's leader or replicas change, because missing ones are
   * the most common cause of failure.
   */
  get mayTry(): boolean {
    return this.#parts.clock.now() >= this.#retryAtMs || this.#describePlacement() !== this.#placement;
  }

  add(error: unknown): void {
    const { clock, logger, health: concerns, metrics, streams } = this.#parts;
    metrics.failures.add(1);
    this.#lastError = error;
    this.#placement = this.#describePlacement();
    this.#failedAtMs = clock.now();
    this.#retryAtMs = this.#failedAtMs + retryDelayMs(this.isOutOfSpace ? diskFullBackoff : backoff, this.#count);
    if (this.isOutOfSpace) this.diskFullCount += 1;
    this.#count += 1;
    if (this.#count < failuresBeforeWarning) return;
    if (this.#count === failuresBeforeWarning) {
      logger.warn('a history cannot compact', { history: streams.history, error });
    }
    this.#clearWarning = concerns.raise({
      kind: 'stopped',
      subject: `the ${this.#workName} of history ${streams.history}`,
      message: errorText(error),
      remedy: `${this.isOutOfSpace ? 'Free up space on the disk' : 'Start the missing nodes, or see the log'}. Nothing is lost, and the work continues automatically.`,
    });
  }

  clear(): void {
    this.#count = 0;
    this.#lastError = undefined;
    this.#clearWarning?.();
  }

  #describePlacement(): string {
    const { streams } = this.#parts;
    const locations = historyStreamKinds.map((part) => streams.streams.parts.directory.find(streams.nameOf(part)));
    // `home` is the leader of a stream, and `copies` are its followers.
    return JSON.stringify(locations.map((place) => (place?.present === true ? [place.home, place.copies] : [])));
  }
}
