import assert from 'node:assert/strict';
import { PlacementChecker } from './placement-checker.ts';
import { placementScenario } from './placement-scenario.ts';

describe('the placement scenario', function scenario() {
  this.timeout(120_000);

  it('passes seed 0, which `npm run sim` skips @slow', async () => {
    assert.deepEqual((await placementScenario.run(0)).faults, []);
  });

  it('merges the slots of an owner whose only linked node has left', async () => {
    assert.deepEqual((await placementScenario.run(4588)).faults, []);
  });

  it('merges the records of a node that follows an owner which has stepped down @slow', async () => {
    assert.deepEqual((await placementScenario.run(8555)).faults, []);
  });

  it('fails no call in a rolling restart after a cut link has recovered @slow', async () => {
    assert.deepEqual((await placementScenario.run(7904)).faults, []);
  });

  it('gives the same run for the same seed @slow', async () => {
    assert.deepEqual(await placementScenario.run(15), await placementScenario.run(15));
  });

  it('has a checker that detects stale state, resurrected records, two owners and stale fencing tokens', () => {
    const checker = new PlacementChecker(() => 0);
    const early = checker.begin('k');
    checker.begin('k')([1]);
    early([]);
    checker.fenced(0, 'a', 2);
    assert.equal(checker.violations.length, 0);
    checker.begin('k')([]);
    checker.beginDeletion('k')();
    checker.begin('k')([1]);
    checker.served(0, ['a', 'b']);
    checker.fenced(0, 'b', 2);
    assert.match(checker.violations.join(), /lacks 1.*is back.*a and b.*token 2/);
  });
});
