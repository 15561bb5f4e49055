import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { BoundedMap } from '../../../src/base/collections/bounded-map.ts';

describe('a bounded map', () => {
  it('evicts the least recently set entry, regardless of reads', () => {
    const map = new BoundedMap<string, number>(2);
    map.set('a', 1);
    map.set('b', 2);
    map.set('a', 3);
    assert.equal(map.get('b'), 2);
    map.set('c', 4);
    assert.deepEqual(Object.fromEntries(map), { a: 3, c: 4 });
  });

  it('matches a list of the most recently set entries', async () => {
    const kinds = fc.oneof({ weight: 8, arbitrary: fc.constant('set') }, fc.constantFrom('delete', 'delete', 'clear'));
    const steps = fc.array(fc.tuple(kinds, fc.nat(7)), { maxLength: 200, size: 'max' });
    await fc.assert(
      fc.property(fc.nat(6), steps, (max, all) => {
        const map = new BoundedMap<number, number>(max);
        let list: [number, number][] = [];
        for (const [value, [kind, key]] of all.entries()) {
          const known = list.find(([other]) => other === key);
          assert.deepEqual([map.has(key), map.get(key)], [known !== undefined, known?.[1]]);
          list = kind === 'clear' ? [] : list.filter((entry) => entry !== known);
          if (kind === 'clear') map.clear();
          else if (kind === 'delete') assert.equal(map.delete(key), known !== undefined);
          else {
            map.set(key, value);
            if (list.push([key, value]) > max) list.shift();
          }
          assert.deepEqual([[...map], map.size], [list, list.length]);
        }
      }),
      { seed: 1 },
    );
  });
});
