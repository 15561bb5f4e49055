import assert from 'node:assert/strict';
import { keepFirstParts } from '../../../../src/features/rules/cluster/value-text.ts';

describe('keepFirstParts', () => {
  it('returns a small value as it is', () => {
    const value = [1, 2, 3];
    assert.equal(keepFirstParts(value, 2), value);
  });

  it('copies the first items and fields of a large value, at every depth', () => {
    const list = Array.from({ length: 10_000 }, (_, at) => ({ at }));
    assert.deepEqual(keepFirstParts({ id: 'a', list, last: 1 }, 6), { id: 'a', list: [{ at: 0 }, { at: 1 }] });
    assert.deepEqual(keepFirstParts(new Map([['k', new Float32Array(50_000)]]), 3), new Map([['k', [0, 0]]]));
  });
});
