import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { simScenarios } from './sim-scenarios.ts';

function listScenarios(part: string): readonly string[] {
  const words = ['test/testing/sim-cli.ts', '--seeds', '0', '--part', part];
  return execFileSync(process.execPath, words, { encoding: 'utf8' }).match(/^[\w-]+(?=: 0 seeds)/gm) ?? [];
}

describe('the shards of a simulator search', () => {
  it('cover each scenario exactly once', () => {
    const all = simScenarios.map(({ name }) => name);
    assert.deepEqual([...listScenarios('1/2'), ...listScenarios('2/2')].toSorted(), all.toSorted());
  });
});
