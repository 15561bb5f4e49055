import type { StateStore } from '../../../io/storage/state-store.js';
import { metadataKey, StoredFormat } from '../stored/stored-format.js';

/** The number of slots of a role, if the state store has that role. Throws `incompatible`. */
export function readStoredSlots(state: StateStore, role: string): number | undefined {
  const format = new StoredFormat(role);
  const metadata = state.table(format.headTable).get(metadataKey);
  return metadata && format.readMetadata(metadata).slots;
}
