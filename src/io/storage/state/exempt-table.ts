import type { StateStore, StateTable } from '../state-store.ts';

/**
 * Returns a table that accepts writes even when the store is full. It is for data that has its own limit, and that no
 * caller would resend after a rejection.
 */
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
