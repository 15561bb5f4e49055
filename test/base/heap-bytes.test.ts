import assert from 'node:assert/strict';
import { toHeapBytes, toObjectBytes } from '../../src/base/heap-bytes.ts';

describe('the estimated heap of a value', () => {
  for (const estimate of [toHeapBytes, toObjectBytes]) {
    it(`is found quickly for children that refer to their parent (${estimate.name})`, () => {
      let reads = 0;
      const createChild = () => ({
        get parent(): unknown {
          reads += 1;
          assert.ok(reads < 1000, 'the traversal does not end');
          return parent;
        },
      });
      const parent = { children: [createChild(), createChild(), createChild()] };
      const bytes = estimate(parent);
      assert.ok(bytes > 0 && bytes < 100_000, `${bytes}`);
      assert.equal(estimate({ parent }), estimate({ parent }));
    });
  }
});
