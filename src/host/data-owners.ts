/**
 * Protects stored data against a mistaken change of the resource that owns it, such as the document of a stream or a
 * history. When a commit (one change of the resources) deletes a resource or lowers its retention, the discarded data
 * stays on disk for a grace period, so that a rollback can restore it. Stores query `DataOwners` before they delete. An
 * `id` names a resource, such as `stream/orders`. See docs/decisions/0142-grace-period.md.
 */
import type { Clock } from '../base/clock.js';
import { cautiousMs } from '../base/time/cautious-time.js';
import { perNode } from './host-of.js';
import type { RetentionLimits } from './resource-kind.js';

/** Grace period: how long data stays on disk after a commit has discarded it. */
export const graceMs = 86_400_000;

/** State table with this node's replica of the resources. */
export const resourcesTable = 'resources';

/** The grace period that starts when a commit makes a resource discard data. */
export interface GracePeriod {
  readonly id: string;
  readonly revision: number;
  readonly untilMs: number;
  /**
   * The retention limits before the commit. If undefined, the commit *purges* the resource: its data is deleted
   * immediately, including the data that earlier grace periods retained.
   */
  readonly limits?: RetentionLimits;
}

/** A period in which a resource did not exist. */
export interface Absence {
  /** Undefined if the deletion is not among the known commits. */
  readonly fromMs: number | undefined;
  /** `Infinity` if the resource is still absent. */
  readonly toMs: number;
}

/** This node's current view of the resources. */
export interface OwnerSource {
  /** False for the resources of a tenant that is being removed. */
  exists(id: string): boolean;
  gracesOf(id: string): readonly GracePeriod[];
  /** Returns the last rollback that changed the resource. `to` is the revision that it restored. */
  findRollback(id: string): { readonly revision: number; readonly atMs: number; readonly to: number } | undefined;
  /** Returns the periods in which the resource did not exist, oldest first. */
  listAbsences(id: string): readonly Absence[];
  /**
   * Resolves when this node has applied the latest commits of the registry, the cluster-wide store of the resources.
   */
  catchUp(): Promise<unknown>;
}

/**
 * Indirection between the stores and `OwnerSource`, because stores open before the resources are loaded, and also on
 * nodes without resources.
 */
export class DataOwners {
  source: OwnerSource | undefined;
  readonly isDiskLow: () => boolean;
  readonly #clock: Clock;
  /**
   * While the resources are not loaded, any of them is assumed to be in a grace period until this time. It is
   * `-Infinity` if the node had stored no resources.
   */
  readonly #unknownUntilMs: number;

  constructor(clock: Clock, hadResources: boolean, isDiskLow: () => boolean) {
    this.#clock = clock;
    this.#unknownUntilMs = hadResources ? clock.now() + graceMs : -Infinity;
    this.isDiskLow = isDiskLow;
  }

  exists(id: string): boolean {
    return this.source?.exists(id) === true;
  }

  /**
   * Like `exists`, but first catches up with the registry to confirm a positive result, because the resource may just
   * have been deleted. If the registry does not respond, the local replica decides.
   */
  async stillExists(id: string): Promise<boolean> {
    if (this.exists(id)) await Promise.allSettled([this.source?.catchUp()]);
    return this.exists(id);
  }

  /** Returns the unexpired grace periods of a resource, including purged ones. */
  listGraces(id: string): readonly GracePeriod[] {
    return this.source?.gracesOf(id).filter(({ untilMs }) => untilMs > cautiousMs(this.#clock)) ?? [];
  }

  /**
   * Returns the widest retention limits among the grace periods of these resources. A store MUST retain the data that
   * they allow. An empty object means that everything must be retained, and `undefined` that no grace period applies.
   * `medium` is where the data is stored: a low disk cancels the grace periods only for data on that disk.
   */
  findEarlierLimits(ids: readonly string[], medium: 'disk' | 'database' = 'disk'): RetentionLimits | undefined {
    if (ids.length === 0 || (medium === 'disk' && this.isDiskLow())) return undefined;
    if (this.source === undefined) return this.#clock.now() < this.#unknownUntilMs ? {} : undefined;
    const earlierLimits = ids
      .flatMap((id) => this.listGraces(id))
      .flatMap(({ limits }) => (limits === undefined ? [] : [limits]));
    if (earlierLimits[0] === undefined) return undefined;
    const widest = (name: string): number =>
      earlierLimits.reduce((max, limits) => Math.max(max, limits[name] ?? Infinity), 0);
    return Object.fromEntries(Object.keys(earlierLimits[0]).map((name) => [name, widest(name)]));
  }

  /** Returns the revisions whose discarded data this node still retains, oldest first. */
  listRetainedRevisions(id: string): readonly number[] {
    return this.listGraces(id).flatMap(({ limits, revision }) =>
      limits === undefined || this.isDiskLow() ? [] : revision,
    );
  }

  /**
   * True for a deleted resource whose data need no longer be retained: its grace periods have expired, were purged, or
   * were cancelled by a low disk.
   */
  isGone(id: string): boolean {
    return (
      !this.exists(id) && (this.source?.gracesOf(id).length ?? 0) > 0 && this.listRetainedRevisions(id).length === 0
    );
  }

  /** True if a rollback has restored the resource to a state before this revision. */
  isUndone(id: string, revision: number): boolean {
    const rollback = this.source?.findRollback(id);
    return rollback !== undefined && rollback.to < revision && revision < rollback.revision;
  }
}

/** Returns the `DataOwners` of a node. */
export const dataOwnersOf = perNode('owners of data', ({ environment, storage }) => {
  const hadResources = (storage?.state.table(resourcesTable).size ?? 0) > 0;
  return new DataOwners(environment.clock, hadResources, () => storage?.isLow?.() === true);
});
