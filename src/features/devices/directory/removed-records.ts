import type { Owners } from './directory-calls.ts';
import type { Removal } from './holders.ts';
import { forEachConcurrently } from './directory-budget.ts';

/**
 * Finds the devices whose record is the tombstone that a removal leaves. A device that the directory never knew has no
 * record at all.
 */
export async function findRemovedRecords(owners: Owners, names: readonly string[]): Promise<readonly Removal[]> {
  const removals: Removal[] = [];
  await forEachConcurrently(names, 16, async (name) => {
    const { revision, entry, claim, kept = [], ended = [] } = (await owners.call(name, 'get', {})).record;
    const isEmpty = entry === undefined && claim === undefined && kept.length + ended.length === 0;
    // The revision of a tombstone is the time of the removal, in microseconds.
    if (isEmpty && revision > 0) removals.push([name, Math.floor(revision / 1000)]);
  });
  return removals;
}
