import assert from 'node:assert/strict';
import { invariant } from '../../src/base/assert.ts';
import { chooseSeeds, toOutcome, trySeed } from './sim-scenario.ts';
import { Simulator } from '../../src/testing/simulator.ts';

describe('the outcome of a seed', () => {
  it('reports a violated invariant and its location, even if the scenario caught the error', () => {
    const simulator = new Simulator({ seed: 1 });
    assert.throws(() => invariant(false, 'one leader'));
    const { ok, faults } = toOutcome(simulator, [], {});
    assert.equal(ok, false);
    assert.match(faults.join(), /one leader.*sim-scenario\.test/s);
  });

  it('is a failure if the scenario throws', async () => {
    const { ok, faults } = await trySeed({ run: () => Promise.reject(new Error('no leader')) }, 1);
    assert.equal(ok, false);
    assert.match(faults.join(), /no leader/);
  });
});

describe('the seeds of a search', () => {
  it('are fewer for a costly scenario, but never none', () => {
    assert.deepEqual(chooseSeeds(7, 4, 1), [7, 8, 9, 10]);
    assert.deepEqual(chooseSeeds(7, 4, 3), [7, 8]);
    assert.deepEqual(chooseSeeds(7, 4, 25), [7]);
  });

  it('are the same whether the search is sharded or not', () => {
    for (const weight of [1, 3, 25]) {
      const inParts = [1, 26, 51, 76].flatMap((from) => chooseSeeds(from, 25, weight));
      assert.deepEqual(chooseSeeds(1, 100, weight), inParts);
    }
  });
});
