/**
 * Protects stored data against a mistaken change of its configuration. A *resource* is a configuration document, such
 * as that of a stream or a history, and owns the data that is stored for it. Its `id` has the form `stream/orders`. A
 * *commit* is one change of the resources, and is numbered by its *revision*.
 *
 * When a commit deletes a resource or lowers its retention limits (such as a maximum age or size), the discarded data
 * stays on disk for a grace period, so that a rollback can restore it. The code that stores the data of streams,
 * histories and the like therefore queries `DataOwners` before it deletes anything. See
 * docs/decisions/0142-grace-period.md.
 */
import type { Clock } from '../base/clock.ts';
import { cautiousMs } from '../base/time/cautious-time.ts';
import { perNode } from './host-of.ts';
import type { RetentionLimits } from './resource-kind.ts';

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
   * The retention limits before the commit, which still apply during the grace period.
   *
   * Undefined if the commit is a *purge*, an explicit request to delete the resource's data immediately. A purge
   * retains nothing, and also deletes the data that earlier grace periods retained.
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
export interface ResourceView {
  /** False for the resources of a tenant that is being removed. */
  exists(id: string): boolean;
  gracePeriodsOf(id: string): readonly GracePeriod[];
  /**
   * Returns the last rollback that changed the resource. It was committed as `revision`, and went back to
   * `restoredRevision`.
   */
  findRollback(
    id: string,
  ): { readonly revision: number; readonly atMs: number; readonly restoredRevision: number } | undefined;
  /** Returns the periods in which the resource did not exist, oldest first. */
  listAbsences(id: string): readonly Absence[];
  /**
   * Resolves when this node has applied the latest commits of the registry, the cluster-wide store of the resources.
   */
  catchUp(): Promise<unknown>;
}

/**
 * Tells the code that stores data whether it may delete the data of a resource. The information comes from `resources`,
 * which is set only once the resources are loaded. This class also gives safe results without it, because stored data
 * is opened before that, and some nodes have no resources at all.
 */
export class DataOwners {
  resources: ResourceView | undefined;
  readonly isDiskLow: () => boolean;
  readonly #clock: Clock;
  /**
   * Until `resources` is set, the grace periods are unknown, so all data is retained, but only until this monotonic
   * time. It is `-Infinity` if the node had stored no resources, because there is then nothing to protect.
   */
  readonly #retainAllUntilMs: number;

  constructor(clock: Clock, hadResources: boolean, isDiskLow: () => boolean) {
    this.#clock = clock;
    this.#retainAllUntilMs = hadResources ? clock.now() + graceMs : -Infinity;
    this.isDiskLow = isDiskLow;
  }

  exists(id: string): boolean {
    return this.resources?.exists(id) === true;
  }

  /**
   * Like `exists`, but first catches up with the registry to confirm a positive result, because the resource may just
   * have been deleted. If the registry does not respond, the local replica decides.
   */
  async stillExists(id: string): Promise<boolean> {
    if (this.exists(id)) await Promise.allSettled([this.resources?.catchUp()]);
    return this.exists(id);
  }

  /** Returns the unexpired grace periods of a resource, including the purges. */
  listGracePeriods(id: string): readonly GracePeriod[] {
    return this.resources?.gracePeriodsOf(id).filter(({ untilMs }) => untilMs > cautiousMs(this.#clock)) ?? [];
  }

  /**
   * Returns the retention limits that still apply to these resources because of grace periods. For each limit, such as
   * the maximum age, it is the most generous value. The caller MUST retain the data within these limits.
   *
   * Returns `undefined` if no grace period applies, and an empty object (no limit at all) if everything must be
   * retained. `medium` is where the data is stored: low disk space cancels the grace periods only for data on that
   * disk.
   */
  findLimitsDuringGrace(ids: readonly string[], medium: 'disk' | 'database' = 'disk'): RetentionLimits | undefined {
    if (ids.length === 0 || (medium === 'disk' && this.isDiskLow())) return undefined;
    if (this.resources === undefined) return this.#clock.now() < this.#retainAllUntilMs ? {} : undefined;
    const earlierLimits = ids
      .flatMap((id) => this.listGracePeriods(id))
      // Skip the purges, which retain nothing.
      .flatMap(({ limits }) => (limits === undefined ? [] : [limits]));
    if (earlierLimits[0] === undefined) return undefined;
    const widest = (name: string): number =>
      earlierLimits.reduce((max, limits) => Math.max(max, limits[name] ?? Infinity), 0);
    return Object.fromEntries(Object.keys(earlierLimits[0]).map((name) => [name, widest(name)]));
  }

  /**
   * Returns the revisions whose discarded data this node still retains, oldest first. Nothing is retained for a purge,
   * or while disk space is low.
   */
  listRetainedRevisions(id: string): readonly number[] {
    return this.listGracePeriods(id).flatMap(({ limits, revision }) =>
      limits === undefined || this.isDiskLow() ? [] : revision,
    );
  }

  /**
   * True for a deleted resource whose data need no longer be retained: its grace periods have expired, were purged, or
   * were cancelled by a low disk.
   */
  isGone(id: string): boolean {
    return (
      !this.exists(id) &&
      (this.resources?.gracePeriodsOf(id).length ?? 0) > 0 &&
      this.listRetainedRevisions(id).length === 0
    );
  }

  /** True if a rollback has restored the resource to a state before this revision. */
  isUndone(id: string, revision: number): boolean {
    const rollback = this.resources?.findRollback(id);
    return rollback !== undefined && rollback.restoredRevision < revision && revision < rollback.revision;
  }
}

/** Returns the `DataOwners` of a node. */
export const dataOwnersOf = perNode('owners of data', ({ environment, storage }) => {
  const hadResources = (storage?.state.table(resourcesTable).size ?? 0) > 0;
  return new DataOwners(environment.clock, hadResources, () => storage?.isLow?.() === true);
});
