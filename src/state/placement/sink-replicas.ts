import type { CancelTimer, Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { atGrid } from '../../base/time/grid.ts';
import type { SinkDirectory, SinkRole } from '../sinks/api.ts';
import type { PlacedRole } from './api.ts';
import { enoughDataNodes } from './recruited-replicas.ts';

export interface SinkReplicasDeps {
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sinks: SinkDirectory;
  readonly placement: {
    /**
     * Joins a role only to hold replicas, or updates its definition. Returns false while this node runs, leaves or
     * erases the role.
     */
    holdReplicas(role: SinkRole): boolean;
    findReplicaOnly(role: string): Pick<PlacedRole, 'erase'> | undefined;
  };
  /** True if a change needs two data directories. Otherwise this node holds replicas of every rule. */
  readonly hasReplication: boolean;
  /** True if this node's data directory already has the role. */
  readonly isStored: (role: string) => boolean;
}

const checkIntervalMs = 100;
/** How long a deleted sink may remain in `sinks.listed`, until all nodes have withdrawn it. */
const unlistMs = 5000;

/**
 * Makes this node hold replicas for rules that run on too few other nodes. It runs on nodes with a data directory.
 *
 * A device's report is acknowledged only when its *sinks*, here rules, have stored their resulting state. If a rule
 * runs on a single node, that state would be on one disk. So this node joins the rule's placement *roles* (the sets of
 * keys that hold its state) as a replica only.
 *
 * `sinks.listed` has the sinks that the cluster's nodes announce, each with its nodes and roles. A rule that disappears
 * from that list keeps its replicas here, because its only node may have been declared lost. They are erased only when
 * the rule is deleted.
 */
export class SinkReplicas {
  readonly #deps: SinkReplicasDeps;
  /** The names of the roles that this node replicates, by the id of their sink. */
  readonly #replicatedRoles = new Map<string, readonly string[]>();
  /**
   * Deleted sinks that are still listed, and are ignored until the given time. One that is listed even after that
   * counts as a new rule of the same name.
   */
  readonly #deleted = new Map<string, number>();
  /** Sinks with a role that this node could not join yet. */
  readonly #sinksToRetry = new Set<string>();
  /** The definition with which each role was last joined. */
  readonly #joined = new Map<string, SinkRole>();
  readonly #unlisten: Unlisten;
  #cancelCheck: CancelTimer | undefined;
  /** True if the next check must cover all listed sinks, and not only those in `#sinksToRetry`. */
  #needsFullCheck = true;

  constructor(deps: SinkReplicasDeps) {
    this.#deps = deps;
    this.#unlisten = deps.sinks.listen((id) => this.#changed(id));
    this.#scheduleCheck();
  }

  stop(): void {
    this.#unlisten();
    this.#cancelCheck?.();
  }

  /**
   * Handles a change of the list of sinks. A deleted sink's replicas are erased immediately, because a new rule of the
   * same name must not find the old state.
   */
  #changed(deletedId: string | undefined): void {
    const { sinks, clock } = this.#deps;
    this.#needsFullCheck = true;
    this.#scheduleCheck();
    if (deletedId !== undefined) {
      this.#deleted.set(deletedId, clock.now() + unlistMs);
      this.#eraseReplicas(deletedId, []);
    }
    for (const id of this.#deleted.keys()) if (!sinks.listed.has(id)) this.#deleted.delete(id);
  }

  #scheduleCheck(): void {
    // `atGrid` fires at the next multiple of the interval, so changes in quick succession share one check.
    this.#cancelCheck ??= atGrid(this.#deps.clock, checkIntervalMs, () => this.#check());
  }

  #check(): void {
    this.#cancelCheck = undefined;
    const ids = [...(this.#needsFullCheck ? this.#deps.sinks.listed.keys() : this.#sinksToRetry)];
    for (const [id, untilMs] of this.#deleted) if (this.#deps.clock.now() > untilMs) this.#deleted.delete(id);
    this.#needsFullCheck = this.#deleted.size > 0;
    this.#sinksToRetry.clear();
    for (const id of ids) if (!this.#deleted.has(id)) this.#updateReplicas(id);
    if (this.#needsFullCheck || this.#sinksToRetry.size > 0) this.#scheduleCheck();
  }

  #updateReplicas(id: string): void {
    const { self, sinks, isStored, hasReplication } = this.#deps;
    const roles = sinks.rolesOf(id);
    if (roles === undefined) return;
    const names = roles.map(({ name }) => name);
    this.#eraseReplicas(id, names);
    if (roles.length === 0) return;
    const nodes = sinks.nodesOf(id);
    if (nodes.includes(self)) return;
    // A node that has been a replica stays one, because it may be the only one that is left.
    const areEnough = hasReplication && nodes.length >= enoughDataNodes;
    if (areEnough && !this.#replicatedRoles.has(id) && !names.some(isStored)) return;
    this.#replicatedRoles.set(id, names);
    for (const role of roles) this.#join(id, role);
  }

  #join(id: string, role: SinkRole): void {
    const { placement, logger } = this.#deps;
    const { name, slots, strict } = role;
    const current = placement.findReplicaOnly(name) && this.#joined.get(name);
    // Skip an unchanged role. Every change of the sink list runs this for every rule, and redefining a role makes it
    // scan all its slots.
    if (current?.slots === slots && current.strict === strict) return;
    try {
      if (placement.holdReplicas(role)) this.#joined.set(name, role);
      else this.#sinksToRetry.add(id);
    } catch (error) {
      logger.warn('this node cannot keep a replica for a rule of other nodes', { role: name, error });
    }
  }

  /** Erases this node's replicas of a sink's roles, except those named in `retainedRoles`. */
  #eraseReplicas(id: string, retainedRoles: readonly string[]): void {
    const { placement, logger } = this.#deps;
    for (const role of this.#replicatedRoles.get(id) ?? []) {
      if (retainedRoles.includes(role)) continue;
      this.#joined.delete(role);
      placement
        .findReplicaOnly(role)
        ?.erase()
        .catch((error: unknown) => logger.warn('the replica of a rule that is gone was not deleted', { role, error }));
    }
    if (retainedRoles.length === 0) this.#replicatedRoles.delete(id);
  }
}
