import assert from 'node:assert/strict';
import { runRpcSeed } from './rpc-scenario.ts';

describe('calls under faults', function seeds() {
  this.timeout(120_000);

  it('keep their guarantees for 200 seeds @slow', async () => {
    const outcomes: Record<string, number> = {};
    for (let seed = 1; seed <= 200; seed += 1) {
      const report = await runRpcSeed(seed, { nodes: 3, calls: 24, faults: 8 });
      assert.deepEqual(report.faults, [], `seed ${seed}`);
      for (const [key, count] of Object.entries(report.counts)) outcomes[key] = (outcomes[key] ?? 0) + count;
    }
    // The faults must bite, or the run proves nothing.
    for (const key of ['once ok', 'once link-lost', 'once deadline-exceeded', 'echo cancelled', 'count link-lost']) {
      assert.ok((outcomes[key] ?? 0) > 0, `${key} never happened: ${JSON.stringify(outcomes)}`);
    }
  });

  it('are deterministic for a given seed', async () => {
    const [first, second] = [await runRpcSeed(42, { calls: 60 }), await runRpcSeed(42, { calls: 60 })];
    assert.deepEqual(first, second);
  });
});
