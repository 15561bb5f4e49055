import type { MonotonicMs } from '../../../base/clock.ts';

/**
 * Max time for which a node keeps its strict slots (groups of keys) after its registry session has ended. See
 * `SessionGap`.
 */
export const sessionGapMsMax = 30_000;
/**
 * How long a peer still counts as responding after it last granted this node a lease. This is shorter than a session
 * takes to expire, so a registry leader whose failure ended the sessions no longer counts as responding.
 */
export const responseAgeMsMax = 4000;
/**
 * Time to learn whether the others have lost their sessions too. It equals the safety margin of a default session, so
 * no takeover waits beyond the session's end.
 */
const initialGraceMs = 2000;
/** Time to open a session after another node has one again. */
const reconnectGraceMs = 5000;

/**
 * The other nodes, as a node without a session sees them. `same`: all that respond have no session either. `serving`:
 * some have one. `away`: this node is isolated, or in a minority.
 */
export type OtherNodes = 'same' | 'serving' | 'away';

/**
 * Decides how long a node keeps its strict slots after its registry session has ended. These are groups of keys whose
 * ownership is recorded in the registry and tied to that session. The node does not serve them meanwhile, so safety is
 * not affected.
 *
 * When the registry has had no leader, all nodes lose their sessions and none can take over. Releasing would then
 * unload and reload every slot of the cluster, just when it is short of CPU time. A node that is the only one to lose
 * the registry must release its slots instead.
 */
export class SessionGap {
  #since: MonotonicMs | undefined;
  #keepUntil = Number.NEGATIVE_INFINITY;

  /** True while the slots should be kept. It stays true for a moment after `end`. */
  keepsSlots(now: MonotonicMs): boolean {
    return now < this.#keepUntil;
  }

  /** Called in each tick without a session. */
  continue(others: OtherNodes, now: MonotonicMs): void {
    if (this.#since === undefined) {
      this.#since = now;
      this.#keepUntil = now + initialGraceMs;
    }
    if (others === 'away') this.#keepUntil = now;
    else if (others === 'same') this.#keepUntil = Math.min(now + reconnectGraceMs, this.#since + sessionGapMsMax);
  }

  /** Called in each tick with a session. */
  end(): void {
    this.#since = undefined;
  }
}
