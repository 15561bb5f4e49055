import type { MonotonicMs } from '../../base/clock.ts';
import type { Standing } from './machine/record-union.ts';
import type { RoleRow } from './placement-rows.ts';

/**
 * Determines this node's *standing*: whether it sees a `majority` or a `minority` of the nodes that share a role (one
 * kind of keys), or is `alone` because it has never met one. When both sides of a partition have changed a record, the
 * merge prefers the majority's version. So the standing outlasts the partition: it returns to `majority` only after
 * `steadyMs`.
 */
export class RoleStanding {
  #standing: Standing = 'unknown';
  /**
   * The number of nodes of the role, including failed ones. It is a count and not a set of names, because a node may
   * return under another name.
   */
  #nodeCount: number;
  /** The nodes that were leaving at the last update. When they are gone, they no longer count in `#nodeCount`. */
  #leaving: readonly string[] = [];
  #inMajoritySince: MonotonicMs | undefined;
  #updatedAt: MonotonicMs | undefined;
  /** True if this node has ever known another node of the role. */
  #hasKnownPeer: boolean;

  /** `members` is the number of other nodes that the data directory records. */
  constructor(members: number) {
    this.#nodeCount = members + 1;
    this.#hasKnownPeer = members > 0;
  }

  /**
   * Updates and returns the standing. Called regularly with the other nodes; `mayOwn` says whether this node serves
   * slots.
   */
  update(nodes: ReadonlyMap<string, RoleRow>, mayOwn: boolean, now: MonotonicMs): Standing {
    const visibleCount = nodes.size + 1;
    this.#nodeCount = Math.max(visibleCount, this.#nodeCount - this.#leaving.filter((node) => !nodes.has(node)).length);
    this.#leaving = [...nodes].filter(([, { phase }]) => phase === 'leaving').map(([node]) => node);
    this.#hasKnownPeer ||= visibleCount > 1;
    // The others may have continued without this node while it was paused.
    const wasPaused = now - (this.#updatedAt ?? now) > pauseMs;
    this.#updatedAt = now;
    if (wasPaused && this.#standing === 'majority') this.#standing = 'unknown';
    const isInMajority = visibleCount > 1 && 2 * visibleCount > this.#nodeCount && !wasPaused;
    this.#inMajoritySince = isInMajority ? (this.#inMajoritySince ?? now) : undefined;
    if (!this.#hasKnownPeer && mayOwn) this.#standing = 'alone';
    else if (2 * visibleCount < this.#nodeCount) this.#standing = 'minority';
    else if (now - (this.#inMajoritySince ?? now) >= steadyMs) this.#standing = 'majority';
    return this.#standing;
  }
}

/** How long a node must see a majority before its standing is `majority`. */
const steadyMs = 10_000;
/** A longer gap between two updates counts as a pause of the process. */
const pauseMs = 2000;
