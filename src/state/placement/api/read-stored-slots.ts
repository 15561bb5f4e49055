import type { StateStore } from '../../../io/storage/state-store.ts';
import { metadataKey, StoredFormat } from '../stored/stored-format.ts';

/**
 * Reads from a data directory into how many slots (groups of keys) a placement role was divided, without starting
 * placement, as a restore from a backup must. Returns `undefined` if the state store does not have the role. Throws
 * `incompatible`.
 */
export function readStoredSlots(state: StateStore, role: string): number | undefined {
  const format = new StoredFormat(role);
  const metadata = state.table(format.headTable).get(metadataKey);
  return metadata && format.readMetadata(metadata).slots;
}
