import type { StateStore } from '../../../io/storage/state-store.js';

/** The table of the state that has the facts and the heads of a role. */
export function headTableOf(role: string): string {
  return `placement/heads/${role}`;
}

/** Says whether this node has taken part in a role with this state. It starts nothing. */
export function hasStoredRole(state: StateStore, role: string): boolean {
  return state.table(headTableOf(role)).size > 0;
}
