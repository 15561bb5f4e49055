/** What the stores of a node know about the resources that own their data. See docs/decisions/0142-grace-period.md. */
import type { Clock } from '../base/clock.js';
import { cautiousMs } from '../base/time/cautious-time.js';
import { perNode } from './host-of.js';
import type { KeptLimits } from './resource-kind.js';

/** How long the data that a commit gives up stays on disk. */
export const graceMs = 86_400_000;

/** The state table with this node's copy of the resources. */
export const resourcesTable = 'resources';

/** A commit has made a resource give up data. */
export interface Grace {
  readonly id: string;
  readonly revision: number;
  readonly untilMs: number;
  /** The limits before the commit. Without them the data is purged, also that of earlier commits. */
  readonly limits?: KeptLimits;
}

/** A time in which a resource did not exist. */
export interface Absence {
  /** Missing if the known commits do not have its deletion. */
  readonly fromMs: number | undefined;
  /** `Infinity` while it lasts. */
  readonly toMs: number;
}

/** The resources as this node has them now. */
export interface OwnerSource {
  /** False for the resources of a tenant that is being removed. */
  exists(id: string): boolean;
  gracesOf(id: string): readonly Grace[];
  /** The last rollback that has changed the resource. `to` is the revision that it has restored. */
  findRollback(id: string): { readonly revision: number; readonly atMs: number; readonly to: number } | undefined;
  /** The oldest first. */
  listAbsences(id: string): readonly Absence[];
  catchUp(): Promise<unknown>;
}

/** Stores open before the resources are read, and on nodes that have none, so they ask this object. */
export class DataOwners {
  source: OwnerSource | undefined;
  readonly isDiskLow: () => boolean;
  readonly #clock: Clock;
  /** Until the resources are read, any of them may be in a grace period. */
  readonly #unknownUntilMs: number;

  constructor(clock: Clock, hadResources: boolean, isDiskLow: () => boolean) {
    this.#clock = clock;
    this.#unknownUntilMs = hadResources ? clock.now() + graceMs : -Infinity;
    this.isDiskLow = isDiskLow;
  }

  exists(id: string): boolean {
    return this.source?.exists(id) === true;
  }

  /** Like `exists`, but the registry confirms a yes, because the resource may have been deleted a moment ago. Without its answer, the copy counts. */
  async stillExists(id: string): Promise<boolean> {
    if (this.exists(id)) await Promise.allSettled([this.source?.catchUp()]);
    return this.exists(id);
  }

  /** The grace periods of a resource that have not expired, also purged ones. */
  listGraces(id: string): readonly Grace[] {
    return this.source?.gracesOf(id).filter(({ untilMs }) => untilMs > cautiousMs(this.#clock)) ?? [];
  }

  /** The widest limits that these resources have had during their grace periods. A store MUST keep what they allow. */
  findEarlierLimits(ids: readonly string[], place: 'disk' | 'database' = 'disk'): KeptLimits | undefined {
    if (ids.length === 0 || (place === 'disk' && this.isDiskLow())) return undefined;
    if (this.source === undefined) return this.#clock.now() < this.#unknownUntilMs ? {} : undefined;
    const all = ids
      .flatMap((id) => this.listGraces(id))
      .flatMap(({ limits }) => (limits === undefined ? [] : [limits]));
    if (all[0] === undefined) return undefined;
    const widest = (name: string): number => all.reduce((most, one) => Math.max(most, one[name] ?? Infinity), 0);
    return Object.fromEntries(Object.keys(all[0]).map((name) => [name, widest(name)]));
  }

  /** The revisions whose losses this node still keeps, the oldest first. */
  listKeptRevisions(id: string): readonly number[] {
    return this.listGraces(id).flatMap(({ limits, revision }) =>
      limits === undefined || this.isDiskLow() ? [] : revision,
    );
  }

  /** True for a deleted resource whose grace period has ended. */
  isGone(id: string): boolean {
    return !this.exists(id) && (this.source?.gracesOf(id).length ?? 0) > 0 && this.listKeptRevisions(id).length === 0;
  }

  /** True if a rollback has taken the resource back to the time before this revision. */
  isUndone(id: string, revision: number): boolean {
    const rollback = this.source?.findRollback(id);
    return rollback !== undefined && rollback.to < revision && revision < rollback.revision;
  }
}

/** The one of a node. */
export const dataOwnersOf = perNode('owners of data', ({ environment, storage }) => {
  const hadResources = (storage?.state.table(resourcesTable).size ?? 0) > 0;
  return new DataOwners(environment.clock, hadResources, () => storage?.isLow?.() === true);
});
