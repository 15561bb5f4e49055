import type { NodeId } from '../../base/ids.ts';
import { OwnerDirectory } from './machine/owner-directory.ts';
import { Ranking } from './machine/ranking.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import { ownedKey, readCounters, readRoleRow, roleKey, type RoleRow, slotsPerRow } from './placement-rows.ts';

/**
 * This node's view of one role, built from the other nodes' rows in the shared table `placement`: who has joined it,
 * and who owns which slot. A *role* is one kind of keys, such as the objects of one type, and a *slot* is a group of
 * its keys with one owner. `NodePlacement` keeps the view up to date, and uses it to route calls even if this node has
 * not joined the role.
 */
export class RoleView {
  readonly name: string;
  readonly slots: number;
  readonly directory: OwnerDirectory;
  /** The other nodes that have joined the role with the same number of slots. */
  readonly nodes: Map<string, RoleRow> = new Map();
  /**
   * Nodes that give the role another number of slots, or whose row is unreadable. They joined at the same moment as
   * this one, or in a partition.
   */
  readonly mismatched: Set<string> = new Set();

  constructor(name: string, slots: number) {
    this.name = name;
    this.slots = slots;
    this.directory = new OwnerDirectory(slots);
  }

  /** Loads all of a node's rows for this role. */
  load(node: NodeId, table: SharedTable): void {
    const rows = table.rowsOf(node);
    this.setNode(node.name, rows.get(roleKey(this.name)));
    for (let part = 0; part * slotsPerRow < this.slots; part += 1) {
      const value = rows.get(ownedKey(this.name, part));
      if (value !== undefined) this.setOwned(node.name, part, value);
    }
  }

  /** Applies a node's row for the role; `undefined` if the row was removed. */
  setNode(node: string, value: Uint8Array | undefined): void {
    const row = value === undefined ? undefined : readRoleRow(value);
    if (row?.slots === this.slots) {
      this.nodes.set(node, row);
      this.mismatched.delete(node);
      return;
    }
    this.remove(node);
    if (value !== undefined) this.mismatched.add(node);
  }

  /** Applies the row that says which of `slotsPerRow` slots a node owns. `part` is the index of that row. */
  setOwned(node: string, part: number, value: Uint8Array | undefined): void {
    if (!this.mismatched.has(node)) this.directory.set(node, part * slotsPerRow, readCounters(value));
  }

  /** The order in which the other nodes should own a slot. */
  rankedFor(slot: number): readonly string[] {
    const eligible = [...this.nodes].filter(
      ([, { phase, stance }]) => phase !== 'leaving' && stance.isCopyOnly !== true,
    );
    const ranking = new Ranking(
      eligible.map(([name, { phase }]) => ({ name, host: '', isSettled: phase === 'settled' })),
    );
    return ranking.orderOf(slot).map(({ name }) => name);
  }

  remove(node: string): void {
    this.nodes.delete(node);
    this.mismatched.delete(node);
    this.directory.remove(node);
  }
}

/** The number of slots that a role has on the nodes that have joined it; `undefined` if there is none. */
export function findSlots(role: string, table: SharedTable): number | undefined {
  for (const node of table.nodes()) {
    const value = table.rowsOf(node).get(roleKey(role));
    const row = value === undefined ? undefined : readRoleRow(value);
    if (row !== undefined) return row.slots;
  }
  return undefined;
}
