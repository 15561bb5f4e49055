import assert from 'node:assert/strict';
import { RecordCache } from '../../../../../src/features/history/embedded/machine/record-cache.js';

describe('RecordCache', () => {
  it('evicts the least recently used entry, and counts weights that were added or replaced', () => {
    const cache = new RecordCache<number>(30);
    const listKept = (): string[] => ['a', 'b', 'c', 'd', 'e'].filter((key) => cache.has(key));
    for (const key of ['a', 'b', 'c', 'c']) cache.keep(key, 1, 10);
    assert.deepEqual([cache.use('a'), cache.use('d')], [1, undefined]);
    cache.keep('d', 2, 10);
    assert.deepEqual(listKept(), ['a', 'c', 'd']);
    cache.addWeight('d', 10);
    cache.keep('e', 3, 10);
    assert.deepEqual(listKept(), ['d', 'e']);
  });
});
