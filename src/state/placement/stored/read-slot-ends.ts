import type { StateStore } from '../../../io/storage/state-store.js';
import type { SlotEnd } from '../data-directory-contract.js';
import { metadataKey, StoredFormat, strictKey } from './stored-format.js';

/**
 * Reads how far this node's data directory has got in each slot (group of keys) of a strict role, without loading
 * records. A node that takes a slot over compares that with its own sources. Each result is the counter of the newest
 * term and the number of its last change, or `[0, 0]` if nothing is stored. Empty if the role is not stored as strict.
 * Throws `incompatible`.
 */
export function readSlotEnds(state: StateStore, role: string): readonly SlotEnd[] {
  const format = new StoredFormat(role);
  const heads = state.table(format.headTable);
  const metadata = heads.get(metadataKey);
  if (metadata === undefined || !heads.has(strictKey)) return [];
  return Array.from({ length: format.readMetadata(metadata).slots }, (_, slot) => {
    const head = heads.get(`h${slot}`);
    const newest = head && format.readHead(head, heads.get(`n${slot}`)).history.newest;
    return [newest?.term.counter ?? 0, newest?.last ?? 0];
  });
}
