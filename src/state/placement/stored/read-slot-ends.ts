import type { StateStore } from '../../../io/storage/state-store.ts';
import type { SlotEnd } from '../data-directory-contract.ts';
import { metadataKey, StoredFormat, strictKey } from './stored-format.ts';

/**
 * Reads the position of the newest change of each slot (group of keys) of a placement role from this node's data
 * directory, without loading records. A node that takes a slot over uses it to check that it does not miss newer
 * changes.
 *
 * Each result is the counter of the newest term (period of ownership) and the number of its last change, or `[0, 0]` if
 * nothing is stored. The result is empty unless the role is stored as *strict*, the mode in which the registry records
 * its owners. Throws `incompatible`.
 */
export function readSlotEnds(state: StateStore, role: string): readonly SlotEnd[] {
  const format = new StoredFormat(role);
  const heads = state.table(format.headTable);
  const metadata = heads.get(metadataKey);
  if (metadata === undefined || !heads.has(strictKey)) return [];
  return Array.from({ length: format.readMetadata(metadata).slots }, (_, slot) => {
    // For each slot, the key `hN` has the summary of its changes, and `nN` the number of the last one.
    const head = heads.get(`h${slot}`);
    const newest = head && format.readHead(head, heads.get(`n${slot}`)).history.newest;
    return [newest?.term.counter ?? 0, newest?.last ?? 0];
  });
}
