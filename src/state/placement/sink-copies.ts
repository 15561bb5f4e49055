import type { CancelTimer, Clock } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import { atGrid } from '../../base/time/grid.js';
import type { SinkDirectory, SinkRole } from '../sinks/api.js';
import type { PlacedRole } from './api.js';

/** What `SinkCopies` needs. */
export interface SinkCopiesDeps {
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sinks: SinkDirectory;
  readonly placement: {
    /** Joins a role only to keep replicas, or changes what it asks for. Returns false while this node runs, leaves or erases the role. */
    keepCopies(role: SinkRole): boolean;
    findCopyOnly(role: string): Pick<PlacedRole, 'erase'> | undefined;
  };
  readonly isStored: (role: string) => boolean;
}

/** With this many nodes of its own, a rule goes on with two disks when one of them fails. */
const enoughNodes = 3;
const lookMs = 100;
const unlistMs = 5000;

/**
 * Keeps replicas of the roles of rules that run on too few nodes, so that their receipts mean two disks. The replicas stay when such a rule is not
 * listed any more, because its only node may have been declared lost. They go when it is deleted.
 */
export class SinkCopies {
  readonly #deps: SinkCopiesDeps;
  /** The names of the roles that this node keeps, by the id of their sink. */
  readonly #kept = new Map<string, readonly string[]>();
  /** Deleted sinks that the list still shows, with the time after which they count as new ones. */
  readonly #deleted = new Map<string, number>();
  /** Sinks with a role that this node could not join yet. */
  readonly #due = new Set<string>();
  /** What each role was last joined with. */
  readonly #joined = new Map<string, SinkRole>();
  readonly #unlisten: Unlisten;
  #cancelLook: CancelTimer | undefined;
  #isChanged = true;

  constructor(deps: SinkCopiesDeps) {
    this.#deps = deps;
    this.#unlisten = deps.sinks.listen((id) => this.#changed(id));
    this.#lookLater();
  }

  stop(): void {
    this.#unlisten();
    this.#cancelLook?.();
  }

  /** A rule of the same name may begin at once, and must not find the old state. */
  #changed(deletedId: string | undefined): void {
    const { sinks, clock } = this.#deps;
    this.#isChanged = true;
    this.#lookLater();
    if (deletedId !== undefined) {
      this.#deleted.set(deletedId, clock.now() + unlistMs);
      this.#drop(deletedId, []);
    }
    for (const id of this.#deleted.keys()) if (!sinks.listed.has(id)) this.#deleted.delete(id);
  }

  #lookLater(): void {
    this.#cancelLook ??= atGrid(this.#deps.clock, lookMs, () => this.#look());
  }

  #look(): void {
    this.#cancelLook = undefined;
    const ids = [...(this.#isChanged ? this.#deps.sinks.listed.keys() : this.#due)];
    for (const [id, untilMs] of this.#deleted) if (this.#deps.clock.now() > untilMs) this.#deleted.delete(id);
    this.#isChanged = this.#deleted.size > 0;
    this.#due.clear();
    for (const id of ids) if (!this.#deleted.has(id)) this.#follow(id);
    if (this.#isChanged || this.#due.size > 0) this.#lookLater();
  }

  #follow(id: string): void {
    const { self, sinks, isStored } = this.#deps;
    const roles = sinks.rolesOf(id);
    if (roles === undefined) return;
    const names = roles.map(({ name }) => name);
    this.#drop(id, names);
    if (roles.length === 0) return;
    const nodes = sinks.nodesOf(id);
    if (nodes.includes(self)) return;
    // A node that has been a replica may be the only one that is left.
    if (nodes.length >= enoughNodes && !this.#kept.has(id) && !names.some(isStored)) return;
    this.#kept.set(id, names);
    for (const role of roles) this.#join(id, role);
  }

  #join(id: string, role: SinkRole): void {
    const { placement, logger } = this.#deps;
    const { name, slots, strict } = role;
    const known = placement.findCopyOnly(name) && this.#joined.get(name);
    // Each change of the list comes here for each rule, and a new definition makes the role look at all its slots.
    if (known?.slots === slots && known.strict === strict) return;
    try {
      if (placement.keepCopies(role)) this.#joined.set(name, role);
      else this.#due.add(id);
    } catch (error) {
      logger.warn('this node cannot keep a replica for a rule of other nodes', { role: name, error });
    }
  }

  #drop(id: string, staying: readonly string[]): void {
    const { placement, logger } = this.#deps;
    for (const role of this.#kept.get(id) ?? []) {
      if (staying.includes(role)) continue;
      this.#joined.delete(role);
      placement
        .findCopyOnly(role)
        ?.erase()
        .catch((error: unknown) => logger.warn('the replica of a rule that is gone was not deleted', { role, error }));
    }
    if (staying.length === 0) this.#kept.delete(id);
  }
}
