import type { MonotonicMs } from '../../base/clock.js';
import type { Standing } from './machine/record-union.js';
import type { RoleRow } from './placement-rows.js';

/** Finds out whether this node is with most nodes of its role. The result outlasts a partition, so that the merge afterwards can use it. */
export class RoleStanding {
  #standing: Standing = 'unknown';
  /** The nodes of the role, those that have failed included. Names do not count, because a node may return under another one. */
  #size: number;
  #leaving: readonly string[] = [];
  #withMostSince: MonotonicMs | undefined;
  #updatedAt: MonotonicMs | undefined;
  #hasMet: boolean;

  /** `members` is the number of other nodes that the data folder names. */
  constructor(members: number) {
    this.#size = members + 1;
    this.#hasMet = members > 0;
  }

  /** Called regularly with the other nodes. `mayOwn` says whether this node serves slots. */
  update(nodes: ReadonlyMap<string, RoleRow>, mayOwn: boolean, now: MonotonicMs): Standing {
    const seen = nodes.size + 1;
    this.#size = Math.max(seen, this.#size - this.#leaving.filter((node) => !nodes.has(node)).length);
    this.#leaving = [...nodes].filter(([, { phase }]) => phase === 'leaving').map(([node]) => node);
    this.#hasMet ||= seen > 1;
    // The others may have gone on without a paused node.
    const wasPaused = now - (this.#updatedAt ?? now) > pauseMs;
    this.#updatedAt = now;
    if (wasPaused && this.#standing === 'majority') this.#standing = 'unknown';
    const isWithMost = seen > 1 && 2 * seen > this.#size && !wasPaused;
    this.#withMostSince = isWithMost ? (this.#withMostSince ?? now) : undefined;
    if (!this.#hasMet && mayOwn) this.#standing = 'alone';
    else if (2 * seen < this.#size) this.#standing = 'minority';
    else if (now - (this.#withMostSince ?? now) >= steadyMs) this.#standing = 'majority';
    return this.#standing;
  }
}

const steadyMs = 10_000;
const pauseMs = 2000;
