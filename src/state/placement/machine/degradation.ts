import type { MonotonicMs } from '../../../core/clock.js';
import { type Backoff, retryDelayMs } from '../../../core/time/backoff.js';

/** What a node can find wrong with itself while it still works. */
export type DegradationCause = 'slow-disk' | 'cut-off';

/** The first time outlasts the good seconds of a network that flaps. */
const recovery: Backoff = { backoffMs: 10_000, backoffMaxMs: 600_000 };

/** Decides how long a node counts as degraded. If the fault returns soon after a recovery, the next recovery takes twice as long. */
export class Degradation {
  /** Set while the node is degraded. */
  cause: DegradationCause | undefined;
  #faultAt = Number.NEGATIVE_INFINITY;
  #relapses = 0;

  /** Called regularly, with the fault that has shown since the last call. */
  update(fault: DegradationCause | undefined, now: MonotonicMs): void {
    const quietMs = now - this.#faultAt;
    if (fault === undefined) {
      if (quietMs >= retryDelayMs(recovery, this.#relapses)) this.cause = undefined;
      return;
    }
    if (this.cause === undefined) this.#relapses = quietMs < 2 * recovery.backoffMaxMs ? this.#relapses + 1 : 0;
    this.cause = fault;
    this.#faultAt = now;
  }
}
