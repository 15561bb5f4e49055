import type { MonotonicMs } from '../../../base/clock.js';

/** The longest time for which an owner without a session keeps its slots. After that, their modules hear that they have stopped. */
export const sessionGapMsMax = 30_000;
/** A node counts as answering for this long: less than a session takes to end, so that a failed leader does not count. */
export const answerMsMax = 4000;
/** Time to learn that the others have lost their sessions too. It is the margin of a default session, so no takeover waits beyond its end. */
const firstMs = 2000;
/** Time to open a session after another node has one again. */
const lastMs = 5000;

/** `same`: all other nodes that answer lack a session too. `away`: this node is isolated, or in a minority. */
export type OtherNodes = 'same' | 'serving' | 'away';

/**
 * Decides how long an owner keeps its strict slots after its registry session has ended. It does not serve them meanwhile, so this is no matter of
 * safety. When the registry has had no leader, all nodes lose their sessions and nobody can take over. Giving up would then unload and reload every
 * slot of the cluster, just when it is short of CPU time. A node that has lost the registry alone must make way instead.
 */
export class SessionGap {
  #since: MonotonicMs | undefined;
  #keepUntil = Number.NEGATIVE_INFINITY;

  /** Also true for a moment after `end`. */
  keepsSlots(now: MonotonicMs): boolean {
    return now < this.#keepUntil;
  }

  /** Called in each tick without a session. */
  continue(others: OtherNodes, now: MonotonicMs): void {
    if (this.#since === undefined) {
      this.#since = now;
      this.#keepUntil = now + firstMs;
    }
    if (others === 'away') this.#keepUntil = now;
    else if (others === 'same') this.#keepUntil = Math.min(now + lastMs, this.#since + sessionGapMsMax);
  }

  /** Called in each tick with a session. */
  end(): void {
    this.#since = undefined;
  }
}
