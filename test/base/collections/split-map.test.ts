import assert from 'node:assert/strict';
import { drawUnit, SeededRandom } from '../../../src/base/random.ts';
import { SplitMap } from '../../../src/base/collections/split-map.ts';

describe('SplitMap', () => {
  it('has the same entries as a Map, before and after it is split', () => {
    const random = new SeededRandom(1);
    const draw = (): number => Math.floor(drawUnit(random) * 12_000) - 6000;
    const split = new SplitMap<number, object>((key) => key);
    const plain = new Map<number, object>();
    for (let step = 0; step < 40_000; step += 1) {
      const [added, read, value] = [draw(), draw(), { step }];
      for (const map of [split, plain]) map.set(added, value);
      assert.equal(split.get(read), plain.get(read));
      if (step % 3 === 0) assert.equal(split.delete(read), plain.delete(read));
      assert.equal(split.size, plain.size);
    }
    assert.deepEqual(new Set(split.keys()), new Set(plain.keys()));
    assert.deepEqual(
      [...split.values()],
      [...split.keys()].map((key) => plain.get(key)),
    );
  });
});
