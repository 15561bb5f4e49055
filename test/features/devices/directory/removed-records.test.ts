import assert from 'node:assert/strict';
import { findRemovals } from '../../../../src/features/devices/api/find-removals.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

describe('the search for removed devices', () => {
  it('does not find a device that has only an expired command', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({});
    const node = cluster.node('a');
    await cluster.settle(node.devices.put('p/removed', {}));
    await cluster.settle(node.devices.remove('p/removed'));
    await cluster.settle(node.devices.command('p/away', 'a', 1, { ifOffline: 'keep', keepMs: 1000 }));
    await cluster.pass(2000);
    const devices = ['removed', 'away'].map((id) => ({ product: 'p', id }));
    const [removedMs, awayMs] = await cluster.settle(findRemovals(hostOf(node), devices));
    assert.notEqual(removedMs, undefined);
    assert.equal(awayMs, undefined);
  });
});
