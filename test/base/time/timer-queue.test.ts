import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { TimerQueue } from '../../../src/base/time/timer-queue.ts';

describe('a timer queue', () => {
  it('matches a sorted list, and preserves insertion order for equal times', async () => {
    const kinds = fc.constantFrom('add', 'add', 'add', 'add', 'add', 'take', 'take', 'keep');
    const steps = fc.array(fc.tuple(kinds, fc.nat(20)), { maxLength: 300, size: 'max' });
    await fc.assert(
      fc.property(steps, (all) => {
        const queue = new TimerQueue<number>();
        let list: { readonly atMs: number; readonly item: number }[] = [];
        for (const [item, [kind, atMs]] of all.entries()) {
          if (kind === 'add') {
            queue.add(atMs, item);
            list = [...list, { atMs, item }].toSorted((one, other) => one.atMs - other.atMs);
          } else if (kind === 'keep') {
            queue.keep((one) => one % 21 !== atMs);
            list = list.filter((one) => one.item % 21 !== atMs);
          } else assert.equal(queue.take(atMs), (list[0]?.atMs ?? Infinity) <= atMs ? list.shift()?.item : undefined);
          const [first] = list;
          assert.deepEqual(
            [queue.size, queue.nextMs, queue.peek()],
            [list.length, first?.atMs ?? Infinity, first?.item],
          );
        }
        for (const { item } of list) assert.equal(queue.take(), item);
        assert.equal(queue.take(), undefined);
      }),
      { seed: 1 },
    );
  });
});
