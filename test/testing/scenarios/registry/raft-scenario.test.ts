import assert from 'node:assert/strict';
import { runRaftSeed } from './raft-scenario.ts';
import { addCount } from '../../sim-scenario.ts';

describe('testing/registry/raft-scenario', function raftScenario() {
  this.timeout(120_000);

  it('keeps a consistent history under every kind of fault, with one, three and five initial voters', () => {
    const totals: Record<string, number> = {};
    for (let seed = 1; seed <= 8; seed += 1) {
      const { faults, counts } = runRaftSeed(seed);
      assert.deepEqual(faults, [], `seed ${seed}`);
      for (const [name, count] of Object.entries(counts)) addCount(totals, name, count);
    }
    // A run without faults or commits would pass too.
    const least = {
      entries: 500,
      terms: 24,
      crashes: 8,
      pauses: 8,
      cuts: 8,
      snapshots: 8,
      transfers: 8,
      additions: 8,
      removals: 8,
    };
    for (const [name, count] of Object.entries(least)) {
      assert.ok((totals[name] ?? 0) >= count, `${totals[name]} ${name}`);
    }
  });

  it('gives the same run for the same seed, and a different run for another seed', () => {
    assert.deepEqual(runRaftSeed(3), runRaftSeed(3));
    assert.notEqual(runRaftSeed(3).fingerprint, runRaftSeed(7).fingerprint);
  });
});
