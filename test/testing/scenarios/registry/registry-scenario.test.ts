import assert from 'node:assert/strict';
import { registryScenario } from './registry-scenario.ts';

describe('testing/registry/registry-scenario', function scenario() {
  this.timeout(120_000);

  it('is deterministic for a given seed @slow', async () => {
    assert.deepEqual(await registryScenario.run(2), await registryScenario.run(2));
  });
});
