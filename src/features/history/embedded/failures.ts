import { errorText, readField } from '../../../base/errors.js';
import { retryDelayMs } from '../../../base/time/backoff.js';
import { historyParts } from './history-streams.js';
import type { LeaderParts } from './leader-parts.js';

const backoff = { backoffMs: 500, backoffMaxMs: 60_000 };
/** A work that lacks space is refused before it writes, so a try costs little. */
const headroomBackoff = { ...backoff, backoffMaxMs: 4000 };
/** The longest pause of any work while a caller waits for it. */
const hurriedPauseMs = 4000;
/** The first failures usually come from a stream that changes its leader. */
const quietFailures = 3;

/** The failures in a row of one kind of work. They delay the next try, and become a warning. */
export class Failures {
  readonly #parts: LeaderParts;
  readonly #work: string;
  /** All failures for lack of space so far. */
  shortages = 0;
  #count = 0;
  #failedAtMs = -Infinity;
  #retryAtMs = -Infinity;
  /** Where the streams were at the last failure. */
  #places = '';
  #last: unknown;
  #clearConcern: (() => void) | undefined;

  constructor(parts: LeaderParts, work: 'compaction' | 'merging and erasure' | 'search for the devices') {
    this.#parts = parts;
    this.#work = work;
  }

  /** `undefined` after a success. */
  get last(): unknown {
    return this.#last;
  }

  get lacksHeadroom(): boolean {
    return readField(this.#last, 'code') === 'disk-full';
  }

  /** Ends the pause of a work that lacks space, and shortens any other. */
  hurry(): void {
    this.#retryAtMs = this.lacksHeadroom ? -Infinity : Math.min(this.#retryAtMs, this.#failedAtMs + hurriedPauseMs);
  }

  /** A pause ends when a stream gets another leader or other replicas, because their lack is the usual cause. */
  get mayTry(): boolean {
    return this.#parts.clock.now() >= this.#retryAtMs || this.#findPlaces() !== this.#places;
  }

  add(error: unknown): void {
    const { clock, logger, concerns, metrics, streams } = this.#parts;
    metrics.failures.add(1);
    this.#last = error;
    this.#places = this.#findPlaces();
    this.#failedAtMs = clock.now();
    this.#retryAtMs = this.#failedAtMs + retryDelayMs(this.lacksHeadroom ? headroomBackoff : backoff, this.#count);
    if (this.lacksHeadroom) this.shortages += 1;
    this.#count += 1;
    if (this.#count < quietFailures) return;
    if (this.#count === quietFailures) logger.warn('a history cannot compact', { history: streams.history, error });
    this.#clearConcern = concerns.raise({
      kind: 'stopped',
      subject: `the ${this.#work} of history ${streams.history}`,
      message: errorText(error),
      remedy: `${this.lacksHeadroom ? 'Free up space on the disk' : 'Start the missing nodes, or see the log'}. Nothing is lost, and the work continues automatically.`,
    });
  }

  clear(): void {
    this.#count = 0;
    this.#last = undefined;
    this.#clearConcern?.();
  }

  #findPlaces(): string {
    const { streams } = this.#parts;
    const places = historyParts.map((part) => streams.streams.parts.directory.find(streams.nameOf(part)));
    return JSON.stringify(places.map((place) => (place?.present === true ? [place.home, place.copies] : [])));
  }
}
