/**
 * Lets features check whether a placement role is in use, on this node's disk or on other nodes, without loading
 * placement. A *role* is one kind of keys, which are grouped into *slots*. In the state store, each slot has tables of
 * records, and a *head* that says which changes they contain.
 */
import type { SharedTable } from '../../../cluster/table/api.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { StateStore } from '../../../io/storage/state-store.ts';
import { readRoleKey, roleKey } from '../placement-rows.ts';

export { keyToSlot } from '../machine/key-slot.ts';

/** The name of the state store's table with the metadata of a role and the heads of its slots. */
export function headTableOf(role: string): string {
  return `placement/heads/${role}`;
}

/**
 * Calls `listener` now if another node has joined a role, and whenever a node writes its row for the role. `table` is
 * the placement table, in which each node announces its roles to its peers.
 */
export function watchRole(table: SharedTable, role: string, listener: () => void): Unlisten {
  const key = roleKey(role);
  if (table.nodes().some((node) => table.rowsOf(node).has(key))) listener();
  return table.listen((change) => {
    if (change.kind === 'set' && change.key === key) listener();
  });
}

/** Calls `listener` once, as soon as another node has joined any role. */
export function whenAnyRole(table: SharedTable, listener: () => void): void {
  if (table.nodes().some((node) => [...table.rowsOf(node).keys()].some((key) => readRoleKey(key) !== undefined))) {
    listener();
    return;
  }
  const unlisten = table.listen((change) => {
    if (change.kind !== 'set' || readRoleKey(change.key) === undefined) return;
    unlisten();
    listener();
  });
}

/** True if the state store shows that this node has taken part in a role. It does not start placement. */
export function hasStoredRole(state: StateStore, role: string): boolean {
  return state.table(headTableOf(role)).size > 0;
}

/** The role whose records or heads a table contains. */
export function tableToRole(table: string): string | undefined {
  return /^placement\/(?:\d+\.\d|shared|heads)\/(.*)$/s.exec(table)?.[1];
}

/**
 * The tables of a role, in the order of deletion. The head table comes last, because it shows that something is left.
 */
export function listRoleTables(state: StateStore, role: string): readonly string[] {
  const heads = headTableOf(role);
  return [...Array.from(state.tables()).filter((table) => table !== heads && tableToRole(table) === role), heads];
}
