import { ClusterError } from '../../../core/errors.js';
import type { Secrets } from '../../../core/secrets.js';
import { sleep } from '../../../core/time/waiting.js';
import type { DeviceRef } from '../api/device.js';
import { nameToRef, refToName } from './device-name.js';
import { type DirectoryContext, reportRetry } from './directory-context.js';
import type { Holders } from './holders.js';
import { childKey, type IndexHit, tokenKey } from './record-index.js';

/** What a search needs. */
export interface SearchDeps {
  readonly holders: Holders;
  readonly secrets: Secrets;
  readonly slots: number;
}

/** Finds devices that do not say their whole name. Its methods reject with `unavailable` if the answer may lie in records that are out of reach. */
export class DeviceSearch {
  readonly #context: DirectoryContext;
  readonly #deps: SearchDeps;

  constructor(context: DirectoryContext, deps: SearchDeps) {
    this.#context = context;
    this.#deps = deps;
  }

  /** The products of children by their ids: as their entries say, or else as the parent last carried them. */
  async findProducts(parent: DeviceRef, ids: readonly string[]): Promise<ReadonlyMap<string, string>> {
    const keys = ids.map((id) => childKey(refToName(parent), id));
    // Earlier releases left records under the product of the parent, which is only a guess.
    const rank = ({ name, isEntered }: IndexHit): number =>
      2 * Number(isEntered) + Number(nameToRef(name).product !== parent.product);
    const hits = await this.#find(keys);
    const refs = hits
      .toSorted((one, other) => rank(one) - rank(other) || one.revision - other.revision)
      .map(({ name }) => nameToRef(name));
    return new Map(refs.map(({ id, product }) => [id, product]));
  }

  /** The devices that have this token. */
  async findByToken(token: string): Promise<readonly DeviceRef[]> {
    const hits = await this.#find([tokenKey(this.#deps.secrets, token)]);
    return [...new Set(hits.map(({ name }) => name))].map(nameToRef);
  }

  async #find(keys: readonly string[]): Promise<readonly IndexHit[]> {
    const { holders, slots } = this.#deps;
    for (let round = 1; ; round += 1) {
      const { asked, hasOldNodes } = holders.search(keys);
      const answers = (await Promise.allSettled(asked)).flatMap((result) => {
        if (result.status === 'rejected') reportRetry(this.#context, result.reason);
        return result.status === 'rejected' ? [] : [result.value];
      });
      const hits = answers.flatMap((answer) => answer.hits);
      const entered = new Set(hits.filter(({ isEntered }) => isEntered).map(({ key }) => key));
      const isComplete = answers.reduce((sum, answer) => sum + answer.slots, 0) >= slots;
      // A node of an earlier release never answers, and its devices must not wait for it.
      if (isComplete || hasOldNodes || keys.every((key) => entered.has(key))) return hits;
      if (round === roundsMax) throw new ClusterError('unavailable', 'a part of the device directory is out of reach');
      await sleep(this.#context.clock, round * pauseMs);
    }
  }
}

/** Slots have no owner for a moment after a start, and while they move. */
const roundsMax = 8;
const pauseMs = 100;
