import type { MonotonicMs } from '../../../base/clock.ts';
import type { ReplicaLeases } from './replica-leases.ts';
import type { Ownership, SlotState } from './slot-state.ts';

/** The part of `RoleContext` that the check reads. */
interface CheckedRole {
  readonly slots: readonly SlotState[];
  readonly replicaLeases: ReplicaLeases;
  isExclusiveOwner(ownership: Ownership, now: MonotonicMs): boolean;
}

/**
 * Checks that this node may serve all *slots* (groups of keys) that it owns in a role, without visiting them each time.
 *
 * Time ends only what the slots share: the node's lease, its registry session, and the leases of other nodes. So after
 * one scan has found every slot serving, it is enough to check one slot and the lease of each replica node. Any other
 * change that can stop a slot MUST call `invalidate`: a new ownership, a handover, a new claim in the registry, and a
 * listed follower that is replaced or removed. `Replicator.reconcile` dismisses followers without that call, because it
 * dismisses none that the registry may list, and a slot needs the leases of only those.
 */
export class ServingCheck {
  readonly #context: CheckedRole;
  /** The result of the last scan, if all slots were serving: one of them, and the nodes whose leases they need. */
  #scanned: { readonly sample: Ownership; readonly grantors: readonly string[] } | undefined;

  constructor(context: CheckedRole) {
    this.#context = context;
  }

  invalidate(): void {
    this.#scanned = undefined;
  }

  isServingAll(now: MonotonicMs): boolean {
    const context = this.#context;
    if (this.#scanned === undefined || !context.isExclusiveOwner(this.#scanned.sample, now)) return this.#scan(now);
    return this.#scanned.grantors.every((node) => context.replicaLeases.isValid(node, now)) || this.#scan(now);
  }

  #scan(now: MonotonicMs): boolean {
    const grantors = new Set<string>();
    let sample: Ownership | undefined;
    this.invalidate();
    for (const { ownership } of this.#context.slots) {
      if (ownership === undefined) continue;
      if (ownership.handover !== undefined || !this.#context.isExclusiveOwner(ownership, now)) return false;
      const { listed = [], proposed = [] } = ownership.strict ?? {};
      for (const { node } of [...listed, ...proposed]) grantors.add(node);
      sample = ownership;
    }
    if (sample !== undefined) this.#scanned = { sample, grantors: [...grantors] };
    return true;
  }
}
