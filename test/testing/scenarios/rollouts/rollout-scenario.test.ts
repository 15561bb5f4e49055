import assert from 'node:assert/strict';
import { rolloutScenario } from './rollout-scenario.ts';

describe('testing/scenarios/rollouts/rollout-scenario', function scenario() {
  this.timeout(120_000);

  it('reaches every device although its leader is killed twice', async () => {
    const { faults, counts } = await rolloutScenario.run(1);
    assert.deepEqual([faults, counts['openMax']], [[], 8]);
  });

  it('halts in the first wave when a fifth of the devices fail @slow', async () => {
    assert.deepEqual((await rolloutScenario.run(3)).faults, []);
  });
});
