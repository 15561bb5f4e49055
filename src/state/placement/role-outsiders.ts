import type { MonotonicMs } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { SlotEnd } from './data-directory-contract.ts';
import type { NewestChangeByOutsider, Outsiders } from './machine/outsiders.ts';

/** Queries the data directories of the other members. */
export interface MemberDataDirectories {
  /** The live members that may have a data directory. */
  members(): readonly string[];
  /** Fetches the newest change of each slot of a role from a member's data directory. */
  ends(node: string, role: string): Promise<readonly SlotEnd[]>;
  /** Fetches the number of slots of a role from a member's data directory; `undefined` if that does not have it. */
  slots(node: string, role: string): Promise<number | undefined>;
}

export interface RoleOutsidersDeps {
  readonly role: string;
  readonly dataDirectories: MemberDataDirectories;
  readonly logger: Logger;
  /** False for a member that responds as a node of the role, or that is declared lost. */
  readonly isOutside: (node: string) => boolean;
}

/**
 * The state of the query to one member. `ends` is its response, by slot. `askAtMs` is the time of the next attempt; it
 * is infinite while one is running, and after one has succeeded.
 */
interface Query {
  readonly sinceMs: number;
  askAtMs: number;
  ends: readonly SlotEnd[] | undefined;
}

/**
 * How long takeovers are postponed for a member that does not respond. After that the operator gets a warning that
 * names it, and the slots keep waiting.
 */
const responseWaitMs = 10_000;
const retryMs = 200;
/**
 * Cached responses are dropped after this time without a refresh, because a member may have joined the role and left it
 * again meanwhile.
 */
const cacheMs = 5000;

/**
 * Keeps a node from taking over strict keys with outdated records while newer ones are on another member's disk. The
 * *outsiders* of a role (one kind of keys) are the members with a data directory that have not joined it, for example
 * because they restarted with another program.
 *
 * This class queries them for the *end* of each slot (group of keys): its newest change, as the counter of the owner's
 * term and the change's number, or `[0, 0]` if there is none. It does so lazily, only while a takeover needs their
 * responses.
 */
export class RoleOutsiders implements Outsiders {
  readonly #deps: RoleOutsidersDeps;
  #queries: ReadonlyMap<string, Query> = new Map();
  #refreshedAt = Number.NEGATIVE_INFINITY;

  constructor(deps: RoleOutsidersDeps) {
    this.#deps = deps;
  }

  /** True while a response is outstanding and still worth waiting for. */
  hasPendingResponses(now: MonotonicMs): boolean {
    return [...this.#refresh(now).values()].some(
      ({ ends, sinceMs }) => ends === undefined && now - sinceMs < responseWaitMs,
    );
  }

  /** Returns each outsider's newest change of a slot, or `undefined` for one that has not responded. */
  newestChangesOf(slot: number, now: MonotonicMs): NewestChangeByOutsider {
    return new Map(Array.from(this.#refresh(now), ([node, { ends }]) => [node, ends && (ends[slot] ?? [0, 0])]));
  }

  #refresh(now: MonotonicMs): ReadonlyMap<string, Query> {
    if (now === this.#refreshedAt) return this.#queries;
    const { dataDirectories, isOutside } = this.#deps;
    const cachedQueries = now - this.#refreshedAt > cacheMs ? undefined : this.#queries;
    const outside = dataDirectories.members().filter(isOutside);
    this.#refreshedAt = now;
    this.#queries = new Map(
      outside.map((node) => [node, cachedQueries?.get(node) ?? { sinceMs: now, askAtMs: now, ends: undefined }]),
    );
    for (const [node, query] of this.#queries) if (now >= query.askAtMs) void this.#fetchEnds(node, query);
    return this.#queries;
  }

  async #fetchEnds(node: string, query: Query): Promise<void> {
    const { dataDirectories, role, logger } = this.#deps;
    query.askAtMs = Number.POSITIVE_INFINITY;
    try {
      query.ends = await dataDirectories.ends(node, role);
    } catch (error) {
      logger.debug('a member has not said which strict records it has, and is asked again', { role, node, error });
      query.askAtMs = this.#refreshedAt + retryMs;
    }
  }
}
