import assert from 'node:assert/strict';
import { RecordCache } from '../../../../../src/features/history/embedded/machine/record-cache.ts';

describe('RecordCache', () => {
  it('evicts the least recently used entry, and counts weights that were added or replaced', () => {
    const cache = new RecordCache<number>(30);
    const listKept = (): string[] => ['a', 'b', 'c', 'd', 'e'].filter((key) => cache.has(key));
    for (const key of ['a', 'b', 'c', 'c']) cache.set(key, 1, 10);
    assert.deepEqual([cache.get('a'), cache.get('d')], [1, undefined]);
    cache.set('d', 2, 10);
    assert.deepEqual(listKept(), ['a', 'c', 'd']);
    cache.addWeight('d', 10);
    cache.set('e', 3, 10);
    assert.deepEqual(listKept(), ['d', 'e']);
  });
});
