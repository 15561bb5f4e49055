import { BoundedMap } from '../../../base/collections/bounded-map.js';

/** Fewer failures in a row may be chance. */
const failuresMin = 3;
/** A device that has stopped to send is no longer a fault of the rule. */
const forgetMs = 3_600_000;

/** Finds the sources for which a rule keeps failing, while it may work for all others. */
export class FailingTopics {
  readonly #runs: BoundedMap<string, { readonly count: number; readonly lastMs: number }>;

  /** With more than `topicsMax`, the one that has failed longest ago is forgotten. The others still show the fault. */
  constructor(topicsMax: number) {
    this.#runs = new BoundedMap(topicsMax);
  }

  failed(topic: string, nowMs: number): void {
    this.#runs.set(topic, { count: (this.#runs.get(topic)?.count ?? 0) + 1, lastMs: nowMs });
  }

  worked(topic: string): void {
    if (this.#runs.size > 0) this.#runs.delete(topic);
  }

  /** True if the last event of a topic has failed. */
  has(topic: string): boolean {
    return this.#runs.get(topic) !== undefined;
  }

  /** The topics whose last events have failed; none while these failures are so few that they may be chance. */
  list(nowMs: number): readonly string[] {
    const runs = [...this.#runs].filter(([, { lastMs }]) => nowMs - lastMs < forgetMs);
    return runs.reduce((sum, [, { count }]) => sum + count, 0) < failuresMin ? [] : runs.map(([topic]) => topic);
  }
}
