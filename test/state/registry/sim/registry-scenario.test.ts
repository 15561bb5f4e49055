import assert from 'node:assert/strict';
import { registryScenario } from '../../../../src/state/registry/sim/registry-scenario.js';

describe('testing/registry/registry-scenario', function scenario() {
  this.timeout(120_000);

  it('keeps legal histories under random faults @slow', async () => {
    for (let seed = 1; seed <= 8; seed += 1) {
      assert.deepEqual((await registryScenario.run(seed)).faults, [], `seed ${seed}`);
    }
  });

  it('runs one seed the same way twice @slow', async () => {
    assert.deepEqual(await registryScenario.run(2), await registryScenario.run(2));
  });
});
