import assert from 'node:assert/strict';
import { nodeScenario } from './node-scenario.ts';

describe('testing/scenarios/node/node-scenario', function () {
  this.timeout(60_000);

  it('drops a link whose hello carried an epoch that the node has since incremented', async () => {
    // With this seed, a node of a fixed list starts with an earlier clock while it and a stalled peer dial each other.
    assert.deepEqual((await nodeScenario.run(111)).faults, []);
  });
});
