import { replicasOfTerm } from '../machine/term-history.ts';
import type { ReplicationParts } from './replication-context.ts';
import { isDiskError, isDiskFull } from './disk-monitor.ts';
import type { HeldStream } from './held-stream.ts';

/**
 * Lifetime of a search result. The log calls `mayDrop` every 5 seconds while its disk is nearly full, so one result
 * serves the next two calls.
 */
const resultAgeMaxMs = 12_000;
/** For this time, all appends that a full disk refuses share one query of the followers. */
const successorQueryMs = 500;
/** How long a leader with a nearly full disk retains its records for a replica that is offline or behind. */
const replicaWaitMsMax = 600_000;

/**
 * The followers that have every confirmed record (`complete`), and the nodes that may become the leader (`electable`).
 */
interface Followers {
  readonly complete: readonly string[];
  readonly electable: readonly string[];
}

/** The result of querying the other replicas for free space. */
interface SearchResult {
  readonly atMs: number;
  /** A complete follower with free space. */
  readonly target: string | undefined;
  /** True if the search may still succeed: a replica did not respond, or has space but has not caught up yet. */
  readonly maySucceedLater: boolean;
}

/**
 * Searches for a follower with free space before a leader drops records for its own full disk. Readers and new
 * followers get only what the leader has, so those records would be lost although another disk still has them.
 */
export class SpaceSearch {
  readonly #held: HeldStream;
  readonly #parts: ReplicationParts;
  readonly #listFollowers: () => Followers;
  #result: SearchResult | undefined;
  /** Since when every search has found no target, but might still succeed. */
  #waitingSinceMs: number | undefined;
  #isSearching = false;
  #successorQuery: { readonly atMs: number; readonly results: Promise<readonly unknown[]> } | undefined;

  constructor(held: HeldStream, parts: ReplicationParts, listFollowers: () => Followers) {
    this.#held = held;
    this.#parts = parts;
    this.#listFollowers = listFollowers;
  }

  /** The follower to which the leader should hand over. */
  get target(): string | undefined {
    const target = this.#findResult()?.target;
    return target !== undefined && this.#listFollowers().electable.includes(target) ? target : undefined;
  }

  /**
   * Called by the log when its disk is nearly full. Decides whether it may drop its oldest records, and starts a new
   * search. A disk that already refuses records (`isFull`) does not wait for offline replicas.
   */
  mayDrop(isFull: boolean): boolean {
    const result = this.#findResult();
    if (!this.#isSearching) void this.#search();
    // Keep the records until a search has finished, and also if it has found a follower that will take over.
    if (result === undefined || result.target !== undefined) return false;
    const nowMs = this.#parts.clock.now();
    this.#waitingSinceMs = result.maySucceedLater ? (this.#waitingSinceMs ?? nowMs) : undefined;
    return this.#waitingSinceMs === undefined || isFull || nowMs - this.#waitingSinceMs >= replicaWaitMsMax;
  }

  /** True if the local disk is full, and a follower with free space can take over. */
  async hasSuccessorForFullDisk(): Promise<boolean> {
    if (!(await isDiskFull(this.#parts.readHeadroom))) return false;
    const nowMs = this.#parts.clock.now();
    if (this.#successorQuery === undefined || nowMs - this.#successorQuery.atMs >= successorQueryMs) {
      const queries = this.#listFollowers().electable.map((name) => this.#hasSpace(name));
      this.#successorQuery = { atMs: nowMs, results: Promise.all(queries) };
    }
    return (await this.#successorQuery.results).includes(true);
  }

  #findResult(): SearchResult | undefined {
    const result = this.#result;
    return result !== undefined && this.#parts.clock.now() - result.atMs < resultAgeMaxMs ? result : undefined;
  }

  /** Queries the other replicas for free space, and stores the outcome in `#result`. */
  async #search(): Promise<void> {
    const { self, clock } = this.#parts;
    const { complete, electable } = this.#listFollowers();
    // Also query the nodes of the last term (period of leadership) that had a follower (`copy`). They are offline or
    // behind now, but may have space and be worth waiting for. `electable` comes first in `names`, so that its indexes
    // match those of `hasSpaceResults`.
    const lastReplicatedTerm = this.#held.row.terms.findLast(({ copy }) => copy !== undefined);
    const formerReplicas = lastReplicatedTerm === undefined ? [] : replicasOfTerm(lastReplicatedTerm);
    const names = [...electable, ...formerReplicas.filter((name) => name !== self && !complete.includes(name))];
    this.#isSearching = true;
    const hasSpaceResults = await Promise.all(names.map((name) => this.#hasSpace(name)));
    const target = electable.find((_, index) => hasSpaceResults[index] === true);
    this.#result = {
      atMs: clock.now(),
      target,
      maySucceedLater: hasSpaceResults.some((hasSpace) => hasSpace !== false),
    };
    this.#isSearching = false;
  }

  /** Resolves with `undefined` if the query fails for a reason other than the node's disk. */
  async #hasSpace(node: string): Promise<boolean | undefined> {
    const { peer, logger } = this.#parts;
    const { stream, id } = this.#held.row;
    try {
      await peer(node).tryDisk({ stream, id, needsRoom: true });
      return true;
    } catch (error) {
      logger.debug('a stream cannot move to its replica', { stream, error });
      return isDiskError(error) ? false : undefined;
    }
  }
}
