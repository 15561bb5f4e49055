import type { MonotonicMs } from '../../../base/clock.ts';
import type { NodeId } from '../../../base/ids.ts';
import { replicaLeaseMs } from './replica-leases.ts';
import { leaseGraceMs, leaseMs } from './lease.ts';
import type { Term } from './term.ts';

/**
 * Tracks which nodes take part in placement, and which leases this node has granted them. Both keep a slot (a group of
 * keys) from getting two owners.
 *
 * A node is *present* while this one sees it as alive or suspect. Its *epoch* identifies one run of it, and grows with
 * each restart.
 *
 * To take a slot over, a node needs the *promise* (consent) of every present node, and also of every node that those
 * see. If A has lost sight of C but B still sees it, C may still be the owner, so A must hear from C too.
 *
 * An owner serves only while it has a *lease*: another node's assurance that it will give no such promise for a short
 * time. A lease lasts `leaseMs` for ordinary slots, and `replicaLeaseMs` for strict ones, which must never have two
 * owners, even in a partition.
 */
export class ClusterView {
  readonly self: NodeId;
  /**
   * False while there may be nodes that this one does not know yet: after its start, and for a moment after it has lost
   * sight of all others. It takes over no slot meanwhile.
   */
  isReady = false;
  #present: ReadonlyMap<string, number> = new Map();
  /** Recently removed nodes, with their epoch and the time until which they get no lease if they return. */
  readonly #removed = new Map<string, { readonly epoch: number; readonly untilMs: number }>();
  readonly #seenSince = new Map<string, MonotonicMs>();
  /** Cached value of `everyone`. */
  #requiredPromisers: ReadonlySet<string> | undefined;
  /** The nodes that each present node has reported seeing. */
  readonly #views = new Map<string, ReadonlySet<string>>();
  /**
   * When this node last granted a lease to each node, in any epoch. `mayRemovedNodeHaveLease` uses it for ordinary
   * slots.
   */
  readonly #grantedToAnyEpochAt = new Map<string, MonotonicMs>();
  /** When this node last granted a lease to the current epoch of each present node. */
  readonly #grantedToCurrentEpochAt = new Map<string, MonotonicMs>();
  /**
   * When this node last granted a lease to the most recent ended epoch of each node. Used for the leases of strict
   * slots in `hasStrictLeaseExpired`.
   */
  readonly #grantedToEndedEpochAt = new Map<string, MonotonicMs>();
  readonly #startedAt: MonotonicMs;

  constructor(self: NodeId, now: MonotonicMs) {
    this.self = self;
    this.#startedAt = now;
  }

  /** The other nodes that are alive or suspect, with their epochs. */
  get present(): ReadonlyMap<string, number> {
    return this.#present;
  }

  /**
   * The nodes whose promise a takeover needs: those that are present for this node, or for one of the present nodes.
   */
  get everyone(): ReadonlySet<string> {
    if (this.#requiredPromisers === undefined) {
      const all = new Set(this.#present.keys());
      for (const node of this.#present.keys()) for (const other of this.#views.get(node) ?? []) all.add(other);
      all.delete(this.self.name);
      this.#requiredPromisers = all;
    }
    return this.#requiredPromisers;
  }

  /**
   * Replaces the set of present nodes. Nodes that have vanished or restarted are remembered for as long as their leases
   * matter.
   */
  setPresent(nodes: ReadonlyMap<string, number>, now: MonotonicMs): void {
    for (const [node, { untilMs }] of this.#removed) if (untilMs + leaseMs < now) this.#removed.delete(node);
    for (const [node, grantedAt] of this.#grantedToEndedEpochAt) {
      if (now - grantedAt > replicaLeaseMs) this.#grantedToEndedEpochAt.delete(node);
    }
    for (const [node, epoch] of this.#present) {
      const grantedAt = this.#grantedToCurrentEpochAt.get(node);
      if (grantedAt !== undefined && nodes.get(node) !== epoch) {
        this.#grantedToEndedEpochAt.set(node, grantedAt);
        this.#grantedToCurrentEpochAt.delete(node);
      }
      // Other nodes may now take its slots. If it returns, it is refused leases until its last one has expired and the
      // grace period for a simple renewal has passed. That forces it to find out that it was removed (see `Lease`).
      if (!nodes.has(node)) this.#removed.set(node, { epoch, untilMs: now + 2 * leaseMs + leaseGraceMs });
    }
    for (const node of this.#seenSince.keys()) if (!nodes.has(node)) this.#seenSince.delete(node);
    for (const [node, epoch] of nodes) if (this.#present.get(node) !== epoch) this.#seenSince.set(node, now);
    this.#present = new Map(nodes);
    this.#requiredPromisers = undefined;
    for (const node of this.#views.keys()) if (!this.#present.has(node)) this.#views.delete(node);
  }

  /** The epoch of this node or of a present one. */
  findEpoch(node: string): number | undefined {
    return node === this.self.name ? this.self.epoch : this.#present.get(node);
  }

  /** How long a node has been present without interruption. */
  seenMsOf(node: string, now: MonotonicMs): number {
    return Math.floor(now - (this.#seenSince.get(node) ?? now));
  }

  /** Records which nodes another node sees. */
  setViewOf(node: string, nodes: readonly string[]): void {
    this.#views.set(node, new Set(nodes));
    this.#requiredPromisers = undefined;
  }

  /**
   * Grants a lease to a node. Returns false if it is not present or has only just returned, because its slots may then
   * have new owners.
   */
  grantLease(node: string, now: MonotonicMs): boolean {
    if (!this.#present.has(node)) return false;
    // A node that returns immediately must still lose its lease, so that it notices that it was removed.
    const removed = this.#removed.get(node);
    if (removed !== undefined && removed.epoch === this.#present.get(node) && now < removed.untilMs) return false;
    this.#grantedToAnyEpochAt.set(node, now);
    this.#grantedToCurrentEpochAt.set(node, now);
    return true;
  }

  /**
   * True if the node that owned a strict slot in the given term (period of ownership) is gone or has restarted, and the
   * last lease that this node granted it has expired. This node may have granted a lease just before its own restart,
   * so without a record it counts from its own start.
   */
  hasStrictLeaseExpired({ node, epoch }: Term, now: MonotonicMs): boolean {
    // The owner is still present and has not restarted.
    if ((this.#present.get(node) ?? Number.POSITIVE_INFINITY) <= epoch) return false;
    return now - (this.#grantedToEndedEpochAt.get(node) ?? this.#startedAt) > replicaLeaseMs;
  }

  /** True for a node that has returned after its removal, until it has had time to get a lease. */
  mayHaveNoLease(node: string, now: MonotonicMs): boolean {
    const removed = this.#removed.get(node);
    return removed !== undefined && removed.epoch === this.#present.get(node) && now < removed.untilMs + leaseMs;
  }

  /**
   * Forgets the lease of a node that has announced that it owns nothing, so that no takeover waits for it to expire.
   */
  endLease(node: string): void {
    this.#grantedToAnyEpochAt.delete(node);
  }

  /** True while a node that is no longer present may still be serving under a lease from this node. */
  mayRemovedNodeHaveLease(now: MonotonicMs): boolean {
    for (const [node, grantedAt] of this.#grantedToAnyEpochAt) {
      if (now - grantedAt > leaseMs) this.#grantedToAnyEpochAt.delete(node);
      else if (!this.#present.has(node)) return true;
    }
    return false;
  }
}
