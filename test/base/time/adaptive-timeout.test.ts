import assert from 'node:assert/strict';
import { AdaptiveTimeout } from '../../../src/base/time/adaptive-timeout.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('an adaptive timeout', () => {
  it('tracks the slowest response of the last ten seconds, up to three times the default', async () => {
    const cluster = new SimCluster(1, []);
    const { simulator } = cluster;
    const timeout = new AdaptiveTimeout(simulator, 1000);
    const answerAfter = async (waitMs: number): Promise<number> => {
      const sentMs = simulator.now();
      await cluster.pass(waitMs);
      timeout.recordResponse(sentMs);
      return timeout.at(simulator.now());
    };
    assert.deepEqual([await answerAfter(200), await answerAfter(500), await answerAfter(300)], [1000, 2000, 2000]);
    assert.equal(await answerAfter(2000), 3000);
    await cluster.pass(10_000);
    assert.equal(timeout.at(simulator.now()), 1000);
  });
});
