import assert from 'node:assert/strict';
import { appendItem, noItems } from '../../../src/base/collections/append-item.ts';

describe('base/collections/append-item', () => {
  it('keeps the order, and never changes the shared empty list', () => {
    assert.deepEqual(appendItem(appendItem<number>(noItems, 1), 2), [1, 2]);
    assert.deepEqual(noItems, []);
  });
});
