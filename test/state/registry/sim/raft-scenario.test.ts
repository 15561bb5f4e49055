import assert from 'node:assert/strict';
import { runRaftSeed } from '../../../../src/state/registry/sim/raft-scenario.js';

describe('testing/registry/raft-scenario', function raftScenario() {
  this.timeout(120_000);

  it('keeps one history under random faults @slow', () => {
    for (let seed = 1; seed <= 60; seed += 1) assert.deepEqual(runRaftSeed(seed).faults, [], `seed ${seed}`);
  });

  it('runs one seed the same way twice', () => {
    assert.deepEqual(runRaftSeed(3), runRaftSeed(3));
  });
});
