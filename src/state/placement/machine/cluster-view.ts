import type { MonotonicMs } from '../../../base/clock.js';
import type { NodeId } from '../../../base/ids.js';
import { replicaLeaseMs } from './replica-leases.js';
import { doubtMs, leaseMs } from './lease.js';
import type { Term } from './term.js';

/**
 * The nodes that take part in placement, as this node sees them and as they see each other. A new owner asks everybody in its own view and in the
 * view of those who answer: a node that only one of them still sees may be the owner.
 */
export class ClusterView {
  readonly self: NodeId;
  /**
   * False while there may be nodes that this one does not know yet: after its start, and when it sees nobody else. It then becomes the owner of
   * nothing.
   */
  isReady = false;
  #present: ReadonlyMap<string, number> = new Map();
  /** Lives that were removed a moment ago. */
  readonly #removed = new Map<string, { readonly epoch: number; readonly untilMs: number }>();
  readonly #seenSince = new Map<string, MonotonicMs>();
  #everyone: ReadonlySet<string> | undefined;
  readonly #views = new Map<string, ReadonlySet<string>>();
  /** When this node last gave a lease to each node. */
  readonly #leases = new Map<string, MonotonicMs>();
  /** The same for the lives that are present, and for the last life of each node that has ended. */
  readonly #givenAt = new Map<string, MonotonicMs>();
  readonly #givenBefore = new Map<string, MonotonicMs>();
  readonly #startedAt: MonotonicMs;

  constructor(self: NodeId, now: MonotonicMs) {
    this.self = self;
    this.#startedAt = now;
  }

  /** The other nodes that are alive or suspect, with their epochs. */
  get present(): ReadonlyMap<string, number> {
    return this.#present;
  }

  /** The nodes that must promise: those that are present here or for one of the present nodes. */
  get everyone(): ReadonlySet<string> {
    if (this.#everyone === undefined) {
      const all = new Set(this.#present.keys());
      for (const node of this.#present.keys()) for (const other of this.#views.get(node) ?? []) all.add(other);
      all.delete(this.self.name);
      this.#everyone = all;
    }
    return this.#everyone;
  }

  setPresent(nodes: ReadonlyMap<string, number>, now: MonotonicMs): void {
    for (const [node, { untilMs }] of this.#removed) if (untilMs + leaseMs < now) this.#removed.delete(node);
    for (const [node, givenAt] of this.#givenBefore) if (now - givenAt > replicaLeaseMs) this.#givenBefore.delete(node);
    for (const [node, epoch] of this.#present) {
      const givenAt = this.#givenAt.get(node);
      if (givenAt !== undefined && nodes.get(node) !== epoch) {
        this.#givenBefore.set(node, givenAt);
        this.#givenAt.delete(node);
      }
      if (!nodes.has(node)) this.#removed.set(node, { epoch, untilMs: now + 2 * leaseMs + doubtMs });
    }
    for (const node of this.#seenSince.keys()) if (!nodes.has(node)) this.#seenSince.delete(node);
    for (const [node, epoch] of nodes) if (this.#present.get(node) !== epoch) this.#seenSince.set(node, now);
    this.#present = new Map(nodes);
    this.#everyone = undefined;
    for (const node of this.#views.keys()) if (!this.#present.has(node)) this.#views.delete(node);
  }

  /** The epoch of this node or of a present one. */
  findEpoch(node: string): number | undefined {
    return node === this.self.name ? this.self.epoch : this.#present.get(node);
  }

  /** How long a node has been present without a break. */
  seenMsOf(node: string, now: MonotonicMs): number {
    return Math.floor(now - (this.#seenSince.get(node) ?? now));
  }

  /** A node said whom it sees. */
  setViewOf(node: string, nodes: readonly string[]): void {
    this.#views.set(node, new Set(nodes));
    this.#everyone = undefined;
  }

  /** Gives a lease to a node. Returns false if it is not present: then its slots may have new owners. */
  giveLease(node: string, now: MonotonicMs): boolean {
    if (!this.#present.has(node)) return false;
    // A node that is back at once must notice that it was away.
    const removed = this.#removed.get(node);
    if (removed !== undefined && removed.epoch === this.#present.get(node) && now < removed.untilMs) return false;
    this.#leases.set(node, now);
    this.#givenAt.set(node, now);
    return true;
  }

  /**
   * True if the owner of a term is gone, and has no lease of this node as a replica, also none from before a restart of this node. If it returns,
   * its next lease shows the break.
   */
  hasOusted({ node, epoch }: Term, now: MonotonicMs): boolean {
    if ((this.#present.get(node) ?? Number.POSITIVE_INFINITY) <= epoch) return false;
    return now - (this.#givenBefore.get(node) ?? this.#startedAt) > replicaLeaseMs;
  }

  /** True for a node that is back after its removal, until it has had the time to get a lease. */
  mayLackLease(node: string, now: MonotonicMs): boolean {
    const removed = this.#removed.get(node);
    return removed !== undefined && removed.epoch === this.#present.get(node) && now < removed.untilMs + leaseMs;
  }

  /** A node said that it owns nothing any more, so nobody waits for the end of its lease. */
  endLease(node: string): void {
    this.#leases.delete(node);
  }

  /** True while a node that is not present any more may still answer with a lease of this node. */
  hasOpenLease(now: MonotonicMs): boolean {
    for (const [node, givenAt] of this.#leases) {
      if (now - givenAt > leaseMs) this.#leases.delete(node);
      else if (!this.#present.has(node)) return true;
    }
    return false;
  }
}
