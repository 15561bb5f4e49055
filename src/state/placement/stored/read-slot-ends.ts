import type { StateStore } from '../../../io/storage/state-store.js';
import type { SlotEnd } from '../data-directory-contract.js';
import { metadataKey, StoredFormat, strictKey } from './stored-format.js';

/**
 * Reads the newest change of each slot of a strict role from its heads, without loading records. Throws `incompatible`.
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
