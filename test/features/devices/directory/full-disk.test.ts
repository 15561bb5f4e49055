import assert from 'node:assert/strict';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import { startFleet, watchStates } from './fleet-fixture.ts';

describe('the directory of devices on full disks', () => {
  it('reports the missed changes once there is space again', async () => {
    const { fleet, cluster, node, devices } = await startFleet({ options: { data: 'data' } });
    const setDisks = (totalBytes: number): void => {
      for (const name of cluster.running) cluster.disk(name).faults.totalBytes = totalBytes;
    };
    const seen = watchStates(node);
    const leaving = fleet.connect('n2', 'p/a').subscribe();
    await cluster.pass(2000);
    setDisks(1);
    leaving.close('left');
    fleet.connect('n3', 'p/b').subscribe();
    await cluster.pass(40_000);
    setDisks(healthyDisk().totalBytes);
    await cluster.pass(20_000);
    assert.deepEqual(seen.toSorted(), ['p/a offline left', 'p/a online', 'p/b online']);
    assert.equal((await cluster.settle(devices.get('p/b'))).state, 'online');
  }).timeout(120_000);
});
