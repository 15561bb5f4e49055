import assert from 'node:assert/strict';
import { runRaftSeed } from '../../../../src/state/registry/sim/raft-scenario.js';

describe('testing/registry/raft-scenario', function raftScenario() {
  this.timeout(120_000);

  it('runs one seed the same way twice', () => {
    assert.deepEqual(runRaftSeed(3), runRaftSeed(3));
  });
});
