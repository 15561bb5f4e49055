import type { Logger } from '../../base/logger.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import { readRoleKey, readRoleRow, type RoleRow } from './placement-rows.ts';
import type { RoleView } from './role-view.ts';

export interface RecruitedReplicasDeps {
  readonly logger: Logger;
  /** True if a change needs two data directories. */
  readonly hasReplication: boolean;
  readonly findView: (role: string) => RoleView | undefined;
  /** False if this node is in the role, or is stopping. */
  readonly mayJoin: (role: string) => boolean;
  /** True if this node's data directory already has the role. */
  readonly isStored: (role: string) => boolean;
  /** Joins a role only to hold replicas. */
  readonly join: (role: string, row: RoleRow) => void;
}

/** A role with this many data nodes needs no further one: it still has two disks when one node fails. */
export const enoughDataNodes = 3;

/**
 * Makes a node with a data directory hold replicas of the roles (kinds of keys) that request them in their row, such
 * as MQTT sessions, or an object type that only workers without data define. The node stays in such a role until it
 * stops, and never deletes its records, because the nodes that run the role may only be restarting.
 */
export class RecruitedReplicas {
  readonly #deps: RecruitedReplicasDeps;
  /** The roles that have requested replicas, and that this node has not joined. */
  readonly #roles = new Set<string>();
  #isCheckDue = false;

  constructor(table: SharedTable, deps: RecruitedReplicasDeps) {
    this.#deps = deps;
    for (const node of table.nodes()) for (const [key, value] of table.rowsOf(node)) this.rowChanged(key, value);
  }

  get isCheckDue(): boolean {
    return this.#isCheckDue;
  }

  /** Notes a change of another node's row in the placement table; `undefined` if it was removed. */
  rowChanged(key: string, value: Uint8Array | undefined): void {
    const { role, part } = readRoleKey(key) ?? {};
    if (role === undefined || part !== undefined) return;
    if (value !== undefined && readRoleRow(value)?.stance.isRecruiting === true) this.#roles.add(role);
    this.#isCheckDue ||= this.#roles.has(role);
  }

  /** Notes that a module of this node has left a role, whose other nodes may still need this disk. */
  roleLeft({ name, nodes }: RoleView): void {
    if (![...nodes.values()].some(({ stance }) => stance.isRecruiting === true)) return;
    this.#roles.add(name);
    this.#isCheckDue = true;
  }

  nodeGone(): void {
    this.#isCheckDue ||= this.#roles.size > 0;
  }

  tick(): void {
    if (!this.#isCheckDue) return;
    this.#isCheckDue = false;
    for (const role of this.#roles) if (this.#joinIfNeeded(role)) this.#roles.delete(role);
  }

  /** Returns false if the role may need this node later. */
  #joinIfNeeded(role: string): boolean {
    const { findView, mayJoin, isStored, hasReplication, join, logger } = this.#deps;
    const rows = mayJoin(role) ? [...(findView(role)?.nodes.values() ?? [])] : [];
    const request = rows.find(({ stance }) => stance.isRecruiting === true);
    if (request === undefined) return true;
    const disks = rows.filter(({ phase, stance }) => phase !== 'leaving' && stance.isVolatile !== true);
    // With one replica every data node joins, so that the only voter knows of each role that others have.
    if (hasReplication && disks.length >= enoughDataNodes && !isStored(role)) return false;
    try {
      join(role, request);
    } catch (error) {
      logger.warn('this node cannot keep a replica for keys of other nodes', { role, error });
    }
    return true;
  }
}
