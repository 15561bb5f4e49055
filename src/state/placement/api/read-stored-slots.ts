import type { StateStore } from '../../../io/storage/state-store.js';
import { factsKey, StoredFormat } from '../stored/stored-format.js';

/** The number of slots of a role, if the state store has that role. Throws `incompatible`. */
export function readStoredSlots(state: StateStore, role: string): number | undefined {
  const format = new StoredFormat(role);
  const facts = state.table(format.headTable).get(factsKey);
  return facts && format.readMetadata(facts).slots;
}
