import type { StateStore, StateTable } from '../state-store.js';

/** A table that also grows in a full store. It is for data that has its own limit, and that no caller would send again after a refusal. */
export function createExemptTable(store: StateStore, name: string): StateTable {
  const table = store.table(name);
  return {
    name,
    get size(): number {
      return table.size;
    },
    get: (key) => table.get(key),
    has: (key) => table.has(key),
    entries: () => table.entries(),
    put: (key, value) => store.write([{ table: name, key, value }], 'exempt'),
    delete: (key) => table.delete(key),
  };
}
