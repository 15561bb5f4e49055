import { addHash, hashText } from '../../../base/hash.ts';
import { findOnlyZone, spreadOverZones } from '../../../base/zone-spread.ts';

/** A node that can own slots (groups of keys) of a role, which is one kind of keys. */
export interface Candidate {
  readonly name: string;
  readonly host: string;
  readonly zone?: string | undefined;
  /**
   * False while the node is new. It then holds replicas only if no other node can, and owns slots only if no other node
   * is settled.
   */
  readonly isSettled: boolean;
  /** True if the node only holds replicas, and owns no slot. */
  readonly isCopyOnly?: boolean;
  /** True if the node has no data directory although others have. It is the last choice for a replica. */
  readonly isVolatile?: boolean;
}

/**
 * The order in which nodes should own and replicate a slot (a group of keys), by rendezvous hashing (Thaler and
 * Ravishankar, 1998). All nodes compute the same order without coordination, and when a node joins or leaves, only its
 * own slots move. A ranking is for one fixed set of nodes; `RoleMachine` replaces it when they change.
 */
export class Ranking {
  /** The number of nodes that are not volatile. */
  readonly durableCount: number;
  readonly #candidates: readonly (Candidate & { readonly hash: number })[];
  readonly #byName: ReadonlyMap<string, Candidate>;
  readonly #hasOwner: boolean;
  readonly #orderBySlot = new Map<number, readonly Candidate[]>();
  readonly #firstBySlot: (string | undefined)[] = [];
  /**
   * The distinct orders. A few nodes have few permutations, so thousands of slots share each array, and the followers
   * derived from it.
   */
  readonly #sharedOrders = new Map<string, readonly Candidate[]>();
  readonly #followersByOrder = new Map<
    readonly Candidate[],
    { readonly owner: string; readonly nodes: readonly Candidate[] }
  >();

  constructor(candidates: readonly Candidate[]) {
    // Sort by name, which breaks ties between equal scores.
    this.#candidates = candidates
      .toSorted((left, right) => (left.name < right.name ? -1 : 1))
      .map(({ name, host, zone, isSettled, isCopyOnly = false, isVolatile = false }) => ({
        name,
        host,
        zone,
        isSettled,
        isCopyOnly,
        isVolatile,
        hash: hashText(name),
      }));
    this.#byName = new Map(this.#candidates.map((one) => [one.name, one]));
    this.durableCount = candidates.filter(({ isVolatile }) => isVolatile !== true).length;
    this.#hasOwner = candidates.some(({ isCopyOnly }) => isCopyOnly !== true);
  }

  /** True if a ranking of these nodes would be the same. */
  matches(candidates: readonly Candidate[]): boolean {
    const isUnchanged = ({
      name,
      host,
      zone,
      isSettled,
      isCopyOnly = false,
      isVolatile = false,
    }: Candidate): boolean => {
      const existing = this.#byName.get(name);
      return (
        existing?.host === host &&
        existing.zone === zone &&
        existing.isSettled === isSettled &&
        existing.isCopyOnly === isCopyOnly &&
        existing.isVolatile === isVolatile
      );
    };
    return candidates.length === this.size && candidates.every(isUnchanged);
  }

  get size(): number {
    return this.#candidates.length;
  }

  /** The zone of the nodes, if they are all in the same one. */
  get onlyZone(): string | undefined {
    return findOnlyZone(this.#candidates.map(({ zone }) => zone));
  }

  /** The node that should own a slot. Each node needs it for every slot, so it does not sort. */
  firstOf(slot: number): string | undefined {
    let first = this.#firstBySlot[slot];
    if (first !== undefined) return first;
    const slotHash = hashSlot(slot);
    let best = Number.NEGATIVE_INFINITY;
    for (const one of this.#candidates) {
      const score = scoreOf(slotHash, one);
      if (score <= best || one.isCopyOnly === true) continue;
      best = score;
      first = one.name;
    }
    this.#firstBySlot[slot] = first;
    return first;
  }

  has(node: string): boolean {
    return this.#byName.has(node);
  }

  /** True if `node` may own slots. Without an argument, true if any node may. */
  hasOwner(node?: string): boolean {
    return node === undefined ? this.#hasOwner : this.#byName.get(node)?.isCopyOnly === false;
  }

  hasOtherOwner(node: string): boolean {
    return this.#candidates.some(({ name, isCopyOnly }) => name !== node && isCopyOnly !== true);
  }

  isVolatile(node: string): boolean {
    return this.#byName.get(node)?.isVolatile === true;
  }

  isNew(node: string): boolean {
    return this.#byName.get(node)?.isSettled === false;
  }

  /** All nodes in rank order for a slot, beginning with the one that should own it. */
  orderOf(slot: number): readonly Candidate[] {
    const cached = this.#orderBySlot.get(slot);
    if (cached !== undefined) return cached;
    const slotHash = hashSlot(slot);
    const scored = this.#candidates.map((one, index) => ({ one, index, score: scoreOf(slotHash, one) }));
    scored.sort((left, right) => right.score - left.score);
    // The key identifies the permutation, with one character for each node.
    let key = '';
    for (const { index } of scored) key += String.fromCharCode(index);
    const order = this.#sharedOrders.get(key) ?? scored.map(({ one }) => one);
    this.#sharedOrders.set(key, order);
    this.#orderBySlot.set(slot, order);
    return order;
  }

  hasOther(node: string): boolean {
    return this.#candidates.some(({ name }) => name !== node);
  }

  /** False if both nodes run on one host although there are others with nodes that are not volatile. */
  areApart(left: string, right: string): boolean {
    const host = this.#find(left)?.host;
    return (
      host !== this.#find(right)?.host || this.#candidates.every((one) => one.host === host || one.isVolatile === true)
    );
  }

  /**
   * The possible followers of `owner`, the best first: one node of each other zone, then one of each other host, then
   * the remaining nodes of those hosts, then the nodes on the owner's host, and last the volatile nodes.
   */
  followersOf(slot: number, owner: string): readonly Candidate[] {
    const order = this.orderOf(slot);
    const cached = this.#followersByOrder.get(order);
    if (cached?.owner === owner) return cached.nodes;
    // The host and zone of a volatile owner have no replica yet.
    const { host, zone } = (this.isVolatile(owner) ? undefined : this.#find(owner)) ?? {};
    const volatile = order.filter((one) => one.isVolatile === true && one.name !== owner);
    const hosts = new Set<string>();
    // The first node of each other host, the further nodes of those hosts, and the nodes on the owner's host.
    const groups: [Candidate[], Candidate[], Candidate[]] = [[], [], []];
    for (const one of order) {
      if (one.name === owner || one.isVolatile === true) continue;
      if (one.host === host) groups[2].push(one);
      else groups[hosts.has(one.host) ? 1 : 0].push(one);
      hosts.add(one.host);
    }
    // Use `concat`, because `flat` is much slower.
    const nodes = spreadOverZones(groups[0], zone, (one) => one.zone).concat(groups[1], groups[2], volatile);
    this.#followersByOrder.set(order, { owner, nodes });
    return nodes;
  }

  #find(node: string): Candidate | undefined {
    return this.#byName.get(node);
  }
}

/**
 * Cached hash of each slot number, shared by all roles and rankings. It is filled without holes, so that V8 keeps it a
 * fast array.
 */
const slotHashes: number[] = [];

function hashSlot(slot: number): number {
  while (slotHashes.length <= slot) slotHashes.push(hashText(`slot ${slotHashes.length}`));
  return slotHashes[slot] ?? 0;
}

/**
 * A higher score ranks first. The offsets exceed the hash, so settled nodes come before new ones, and replica-only
 * nodes last.
 */
function scoreOf(slotHash: number, { hash, isSettled, isCopyOnly }: Candidate & { readonly hash: number }): number {
  return addHash(slotHash, hash) + (isSettled ? 2 ** 32 : 0) - (isCopyOnly === true ? 2 ** 34 : 0);
}
