import { addHash, hashText } from '../../../core/hash.js';

/** A node that can own slots of a role. */
export interface Candidate {
  readonly name: string;
  readonly host: string;
  /** False while it has just joined: then it keeps copies if nobody else can, and owns slots if no other node is settled. */
  readonly isSettled: boolean;
  /** It keeps copies, and owns no slot. */
  readonly isCopyOnly?: boolean;
}

/**
 * The order in which nodes should own a slot, by rendezvous hashing (Thaler and Ravishankar, 1998): all nodes compute the same, and when one comes or
 * goes, only its own slots move.
 */
export class Ranking {
  readonly #candidates: readonly (Candidate & { readonly hash: number })[];
  readonly #orders = new Map<number, readonly Candidate[]>();
  readonly #firsts = new Map<number, string | undefined>();

  constructor(candidates: readonly Candidate[]) {
    // The name decides between equal scores.
    this.#candidates = candidates
      .toSorted((left, right) => (left.name < right.name ? -1 : 1))
      .map(({ name, host, isSettled, isCopyOnly = false }) => ({
        name,
        host,
        isSettled,
        isCopyOnly,
        hash: hashText(name),
      }));
  }

  get size(): number {
    return this.#candidates.length;
  }

  /** The node that should own a slot. Each node needs it for every slot, so it does not sort. */
  firstOf(slot: number): string | undefined {
    let first = this.#firsts.get(slot);
    if (first !== undefined) return first;
    const slotHash = hashText(`slot ${slot}`);
    let best = Number.NEGATIVE_INFINITY;
    for (const one of this.#candidates) {
      const score = scoreOf(slotHash, one);
      if (score <= best || one.isCopyOnly === true) continue;
      best = score;
      first = one.name;
    }
    this.#firsts.set(slot, first);
    return first;
  }

  has(node: string): boolean {
    return this.#candidates.some(({ name }) => name === node);
  }

  /** True if this node may own slots; without a name, if there is such a node. */
  hasOwner(node?: string): boolean {
    return this.#candidates.some(({ name, isCopyOnly }) => isCopyOnly !== true && name === (node ?? name));
  }

  isNew(node: string): boolean {
    return this.#candidates.some(({ name, isSettled }) => name === node && !isSettled);
  }

  /** The nodes of a slot, the one that should own it first. */
  orderOf(slot: number): readonly Candidate[] {
    const known = this.#orders.get(slot);
    if (known !== undefined) return known;
    const slotHash = hashText(`slot ${slot}`);
    const scored = this.#candidates.map((one) => ({ one, score: scoreOf(slotHash, one) }));
    scored.sort((left, right) => right.score - left.score);
    const order = scored.map(({ one }) => one);
    this.#orders.set(slot, order);
    return order;
  }

  hasOther(node: string): boolean {
    return this.#candidates.some(({ name }) => name !== node);
  }

  /** False if both nodes run on one host although there are others. */
  areApart(left: string, right: string): boolean {
    const host = this.#hostOf(left);
    return host !== this.#hostOf(right) || this.#candidates.every((one) => one.host === host);
  }

  /** Nodes that can keep a copy beside `owner`, the best one first: one of each other host, then the rest of these hosts, then its own host. */
  copiesOf(slot: number, owner: string): readonly Candidate[] {
    const order = this.orderOf(slot);
    const host = this.#hostOf(owner);
    const hosts = new Set<string>();
    const groups: [Candidate[], Candidate[], Candidate[]] = [[], [], []];
    for (const one of order) {
      if (one.name === owner) continue;
      if (one.host === host) groups[2].push(one);
      else groups[hosts.has(one.host) ? 1 : 0].push(one);
      hosts.add(one.host);
    }
    // `flat` is much slower.
    return groups[0].concat(groups[1], groups[2]);
  }

  #hostOf(node: string): string | undefined {
    return this.#candidates.find(({ name }) => name === node)?.host;
  }
}

function scoreOf(slotHash: number, { hash, isSettled, isCopyOnly }: Candidate & { readonly hash: number }): number {
  return addHash(slotHash, hash) + (isSettled ? 2 ** 32 : 0) - (isCopyOnly === true ? 2 ** 34 : 0);
}
