import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { OwnedSlot } from '../../../src/features/shared/owned-slot.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('shared data that nobody watches and that does not expire', () => {
  afterEach(() => mock.restoreAll());

  it('is not swept', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll();
    await cluster.settle(cluster.node('a').shared.map('settings').set('unit', 'celsius'));
    await cluster.pass(5000);
    const sweeps = mock.method(OwnedSlot.prototype, 'sweep').mock;
    await cluster.pass(5000);
    assert.equal(sweeps.callCount(), 0);
  });
});
