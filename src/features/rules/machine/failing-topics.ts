import { BoundedMap } from '../../../base/collections/bounded-map.ts';

/** Minimum number of failures to report. Fewer may be a coincidence. */
const failuresMin = 3;
/**
 * Failures are ignored after this time, because a device that has stopped sending no longer indicates a problem in the
 * rule.
 */
const forgetMs = 3_600_000;

/** Tracks the topics for which a rule keeps failing, although it may work for all others. */
export class FailingTopics {
  /** Consecutive failures by topic. A success deletes the entry. */
  readonly #streaks: BoundedMap<string, { readonly count: number; readonly lastMs: number }>;

  /**
   * Beyond `topicsMax`, the topic with the oldest failure is evicted. The remaining topics still reveal the problem.
   */
  constructor(topicsMax: number) {
    this.#streaks = new BoundedMap(topicsMax);
  }

  failed(topic: string, nowMs: number): void {
    this.#streaks.set(topic, { count: (this.#streaks.get(topic)?.count ?? 0) + 1, lastMs: nowMs });
  }

  succeeded(topic: string): void {
    if (this.#streaks.size > 0) this.#streaks.delete(topic);
  }

  /** True if the last event on this topic failed. */
  has(topic: string): boolean {
    return this.#streaks.get(topic) !== undefined;
  }

  /**
   * Returns the topics whose last event failed recently, or none if they have fewer than `failuresMin` failures in
   * total.
   */
  list(nowMs: number): readonly string[] {
    const streaks = [...this.#streaks].filter(([, { lastMs }]) => nowMs - lastMs < forgetMs);
    return streaks.reduce((sum, [, { count }]) => sum + count, 0) < failuresMin ? [] : streaks.map(([topic]) => topic);
  }
}
