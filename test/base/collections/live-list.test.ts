import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { type Live, LiveList } from '../../../src/base/collections/live-list.ts';

class Item implements Live<Item> {
  liveNext: Item | undefined;
  livePrevious: Item | undefined;
  isLive = false;
}

describe('live list', () => {
  it('matches the contents and order of a Set, and unlinks removed items', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.boolean(), fc.nat(7)), { maxLength: 100 }), (steps) => {
        const items = Array.from({ length: 8 }, () => new Item());
        const list = new LiveList<Item>();
        const set = new Set<Item>();
        for (const [isAdded, index] of steps) {
          const item = items[index] ?? new Item();
          if (isAdded) list.add(item);
          else list.delete(item);
          if (isAdded) set.add(item);
          else set.delete(item);
          assert.equal(list.size, set.size);
          assert.ok(list.oldest === [...set][0] && list.newest === [...set].at(-1));
        }
        assert.ok(list.all().every((item, index) => item === [...set][index]));
        list.clear();
        for (const item of items) assert.deepEqual([item.liveNext, item.livePrevious], [undefined, undefined]);
      }),
    );
  });
});
