import assert from 'node:assert/strict';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const options = { seeds: ['a:7700', 'b:7700'] };

describe('a restart of all seeds @slow', function restart() {
  this.timeout(60_000);

  for (const others of [['x'], ['x', 'y']]) {
    it(`separates ${others.join(' and ')} from them for only a few seconds`, async () => {
      const cluster = new SimCluster(1, ['a', 'b', ...others]);
      await cluster.startAll(options);
      // Each round meets the timer of the seed loop in another phase.
      for (let round = 0; round < 4; round += 1) {
        await cluster.pass(7000);
        await cluster.settle(Promise.all(['a', 'b'].map((name) => cluster.stop(name))));
        await cluster.pass(2000);
        const startMs = cluster.simulator.now();
        await cluster.startAll(options);
        const separatedMs = cluster.simulator.now() - startMs;
        assert.ok(separatedMs < 6000, `separated for ${separatedMs} ms`);
      }
    });
  }
});
