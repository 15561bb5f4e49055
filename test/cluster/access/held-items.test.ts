import assert from 'node:assert/strict';
import { HeldItems } from '../../../src/cluster/access/held-items.ts';

describe('the held items of a stream', () => {
  it('release everything that they have reserved, whichever item is refused', () => {
    for (const fittingCount of [0, 1, 2]) {
      const opened = new Set<object>();
      const keep = (bytes: number): (() => void) => {
        const one = { bytes };
        opened.add(one);
        return () => assert.ok(opened.delete(one));
      };
      let left = fittingCount;
      const open = (bytes: number): (() => void) => (left > 0 ? keep(bytes) : assert.fail('no room'));
      const held = new HeldItems({ bytesMax: 1e6, charge: open, forceCharge: keep }, 'last');
      for (; left > 0; left -= 1) held.add('x'.repeat(10_000));
      assert.throws(() => held.add('x'.repeat(10_000)), /no room/);
      held.close();
      assert.deepEqual([...opened], []);
    }
  });
});
