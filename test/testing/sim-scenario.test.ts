import assert from 'node:assert/strict';
import { chooseSeeds } from '../../src/testing/sim-scenario.js';

describe('the seeds of a search', () => {
  it('are fewer for a costly scenario, but never none', () => {
    assert.deepEqual(chooseSeeds(7, 4, 1), [7, 8, 9, 10]);
    assert.deepEqual(chooseSeeds(7, 4, 3), [7, 8]);
    assert.deepEqual(chooseSeeds(7, 4, 25), [7]);
  });

  it('are the same in one run and in parts', () => {
    for (const weight of [1, 3, 25]) {
      const inParts = [1, 26, 51, 76].flatMap((from) => chooseSeeds(from, 25, weight));
      assert.deepEqual(chooseSeeds(1, 100, weight), inParts);
    }
  });
});
