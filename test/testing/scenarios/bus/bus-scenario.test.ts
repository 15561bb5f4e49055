import assert from 'node:assert/strict';
import { busScenario } from './bus-scenario.ts';

describe('testing/bus', function busRuns() {
  this.timeout(120_000);

  it('waits for a slow lossless subscription before checking for losses @slow', async () => {
    assert.deepEqual((await busScenario.run(7229)).faults, []);
  });

  it('is deterministic for a given seed @slow', async () => {
    const [first, second] = [await busScenario.run(3), await busScenario.run(3)];
    assert.equal(first.fingerprint, second.fingerprint);
    assert.deepEqual(first.counts, second.counts);
  });
});
