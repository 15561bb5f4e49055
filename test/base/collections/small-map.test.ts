import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { SmallMap } from '../../../src/base/collections/small-map.ts';

const keys = ['', 'a', 'b'];

describe('SmallMap', () => {
  it('matches the entries and order of a Map for any sequence of operations', async () => {
    const steps = fc.array(fc.tuple(fc.constantFrom('set', 'delete', 'clear'), fc.constantFrom(...keys)));
    const read = (map: SmallMap<string, number> | Map<string, number>): unknown => [
      map.size,
      [...map.keys()],
      [...map.values()],
      keys.map((key) => [map.has(key), map.get(key)]),
    ];
    await fc.assert(
      fc.property(steps, (all) => {
        const [small, model] = [new SmallMap<string, number>(), new Map<string, number>()];
        for (const [value, [kind, key]] of all.entries()) {
          if (kind === 'delete') assert.equal(small.delete(key), model.delete(key));
          else if (kind === 'set') for (const map of [small, model]) map.set(key, value);
          else for (const map of [small, model]) map.clear();
          assert.deepEqual(read(small), read(model));
        }
      }),
    );
  });
});
