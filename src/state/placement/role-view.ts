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
   * Nodes whose definition of the role is incompatible. They joined at the same moment as this one, or in a partition.
   * The value is the node's row if it differs only in `strict`.
   */
  readonly mismatched: Map<string, RoleRow | undefined> = new Map();
  /**
   * Whether the role is now *strict* on this node, that is, records its owners in the registry; `undefined` until this
   * node has joined.
   */
  strict: boolean | undefined;

  constructor(name: string, slots: number) {
    this.name = name;
    this.slots = slots;
    this.directory = new OwnerDirectory(slots);
  }

  /** Sets the mode of this node, which decides which nodes of earlier releases are compatible. */
  setStrict(strict: boolean, table: SharedTable): void {
    this.strict = strict;
    for (const node of table.nodes()) {
      if (this.nodes.has(node.name) || this.mismatched.has(node.name)) this.load(node, table);
    }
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

  /**
   * Applies a node's row for the role; `undefined` if the row was removed. A node is compatible if it has as many
   * slots, and either has the same mode or can switch modes. Only releases that can switch write the `stance` field.
   */
  setNode(node: string, value: Uint8Array | undefined): void {
    const row = value === undefined ? undefined : readRoleRow(value);
    if (row?.slots === this.slots && (row.stance !== undefined || row.strict === (this.strict ?? row.strict))) {
      this.nodes.set(node, row);
      this.mismatched.delete(node);
      return;
    }
    this.remove(node);
    if (value !== undefined) this.mismatched.set(node, row?.slots === this.slots ? row : undefined);
  }

  /** Applies the row that says which of `slotsPerRow` slots a node owns. `part` is the index of that row. */
  setOwned(node: string, part: number, value: Uint8Array | undefined): void {
    if (!this.mismatched.has(node)) this.directory.set(node, part * slotsPerRow, readCounters(value));
  }

  /** The order in which the other nodes should own a slot. */
  rankedFor(slot: number): readonly string[] {
    const eligible = [...this.nodes].filter(
      ([, { phase, stance }]) => phase !== 'leaving' && stance?.isCopyOnly !== true,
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
