import { ClusterError } from '../../../base/errors.ts';
import type { Secrets } from '../../../base/secrets.ts';
import { RateLimit } from '../../../base/time/rate-limit.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { DeviceRef } from '../api/device.ts';
import { nameToRef, refToName } from './device-name.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { Holders } from './holders.ts';
import { childKey, type IndexHit, tokenKey } from './record-index.ts';

export interface SearchDeps {
  readonly holders: Holders;
  readonly secrets: Secrets;
  /**
   * Total number of slots into which the records are divided. A search is complete when the nodes have covered all of
   * them.
   */
  readonly slots: number;
}

/** The combined responses of all nodes to one query. */
interface SearchResult {
  readonly hits: readonly IndexHit[];
  /** True if repeating the query would find no more hits. */
  readonly isFinal: boolean;
}

/**
 * Finds devices that do not present their full name: a child by its id and its parent, and a device by its access
 * token. Records are distributed by name, so each query goes to all nodes, which look up its keys in an index of their
 * own records. The methods reject with `unavailable` if the result may be in unreachable records.
 */
export class DeviceSearch {
  readonly #context: DirectoryContext;
  readonly #deps: SearchDeps;
  readonly #tokenRate = new RateLimit(tokenQueriesPerSecond, 3);
  /** The next batch of tokens to query, which is waiting for the rate limit. */
  #pendingBatch: { readonly keys: Set<string>; readonly found: Promise<SearchResult> } | undefined;

  constructor(context: DirectoryContext, deps: SearchDeps) {
    this.#context = context;
    this.#deps = deps;
  }

  /**
   * Finds the products of children by their ids: from their entries, or else from their last connection through this
   * parent.
   */
  async findProducts(parent: DeviceRef, ids: readonly string[]): Promise<ReadonlyMap<string, string>> {
    const keys = ids.map((id) => childKey(refToName(parent), id));
    // Several products can have a device with the same id behind this parent. Hits are sorted so that the best one
    // comes last and wins in the map. A device whose entry names the parent is best. Otherwise prefer a product other
    // than the parent's: a stored record with that product may come from a wrong guess of an earlier release.
    const rank = ({ name, isEntered }: IndexHit): number =>
      2 * Number(isEntered) + Number(nameToRef(name).product !== parent.product);
    const hits = await this.#find(keys, () => this.#queryNodes(keys));
    const refs = hits
      .toSorted((one, other) => rank(one) - rank(other) || one.revision - other.revision)
      .map(({ name }) => nameToRef(name));
    return new Map(refs.map(({ id, product }) => [id, product]));
  }

  /** Finds the devices that have this token. */
  async findByToken(token: string, tenant: string | undefined): Promise<readonly DeviceRef[]> {
    const key = tokenKey(this.#deps.secrets, token, tenant);
    const hits = await this.#find([key], () => this.#queryToken(key));
    return [...new Set(hits.map(({ name }) => name))].map(nameToRef);
  }

  /**
   * Batches and rate-limits token queries. Unauthenticated clients send tokens, so the number of queries must not grow
   * with the number of logins.
   */
  async #queryToken(key: string): Promise<SearchResult> {
    const { clock } = this.#context;
    if (this.#pendingBatch === undefined) {
      this.#tokenRate.spend(1, clock.now());
      const waitMs = this.#tokenRate.waitMs(clock.now());
      if (waitMs === 0) return this.#queryNodes([key]);
      const keys = new Set<string>();
      const found = sleep(clock, waitMs).then(() => {
        this.#pendingBatch = undefined;
        return this.#queryNodes([...keys]);
      });
      this.#pendingBatch = { keys, found };
    }
    const { keys, found } = this.#pendingBatch;
    if (keys.size >= tokensMax && !keys.has(key)) throw new ClusterError('unavailable', 'too many tokens wait');
    keys.add(key);
    const { hits, isFinal } = await found;
    return { hits: hits.filter((hit) => hit.key === key), isFinal };
  }

  async #queryNodes(keys: readonly string[]): Promise<SearchResult> {
    const { holders, slots } = this.#deps;
    const responses = (await Promise.allSettled(holders.search(keys))).flatMap((result) => {
      if (result.status === 'rejected') reportRetry(this.#context, result.reason);
      return result.status === 'rejected' ? [] : [result.value];
    });
    const isFinal = responses.reduce((sum, response) => sum + response.slots, 0) >= slots;
    return { hits: responses.flatMap((response) => response.hits), isFinal };
  }

  /** Repeats the query until it has covered all slots, or has found a device with an entry for each key. */
  async #find(keys: readonly string[], query: () => Promise<SearchResult>): Promise<readonly IndexHit[]> {
    for (let round = 1; ; round += 1) {
      const { hits, isFinal } = await query();
      const registeredKeys = new Set(hits.filter(({ isEntered }) => isEntered).map(({ key }) => key));
      if (isFinal || keys.every((key) => registeredKeys.has(key))) return hits;
      if (round === roundsMax) throw new ClusterError('unavailable', 'a part of the device directory is out of reach');
      await sleep(this.#context.clock, round * pauseMs);
    }
  }
}

/** Maximum number of attempts. Slots are briefly without an owner after a start, and while they move. */
const roundsMax = 8;
const pauseMs = 100;
const tokenQueriesPerSecond = 20;
/** Maximum number of tokens in one query. */
const tokensMax = 1000;
