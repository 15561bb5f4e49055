import assert from 'node:assert/strict';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { EdgePair } from './edge-pair.ts';

describe('the latest values behind an edge', () => {
  for (const outage of ['cut', 'stop', 'kill'] as const) {
    it(`reach the hub after a ${outage}, if the account may publish the reports`, async () => {
      const publish = ['/device/p/**', '/device/q/*/online'];
      const pair = new EdgePair(3, { account: { prefix: '/hall', publish } });
      await pair.start();
      const { cluster } = pair;
      const fleet = new SimFleet(cluster);
      await pair.settle(fleet.open(cluster.node('edge')));
      const read = async (name: string) => (await pair.settle(cluster.node('hub').devices.read(name))).properties;
      const valve = fleet.connect('edge', 'p/a').publish('report', { position: 'open', t: 1 });
      await cluster.pass(5000);
      assert.deepEqual(await read('p/hall/a'), { position: 'open', t: 1 });
      if (outage === 'cut') cluster.network.faults.partition(['hub'], ['edge']);
      else if (outage === 'stop') await pair.settle(cluster.stop('hub'));
      else cluster.kill('hub', 'reset');
      await cluster.pass(120_000);
      valve.publish('report', { position: 'closed' });
      for (const name of ['p/b', 'q/c']) fleet.connect('edge', name).publish('report', { t: 2 }).close('left');
      await cluster.pass(3000);
      if (outage === 'cut') cluster.network.faults.heal();
      else await pair.startHub();
      await cluster.pass(60_000);
      const values = [await read('p/hall/a'), await read('p/hall/b'), await read('q/hall/c')];
      assert.deepEqual(values, [{ position: 'closed', t: 1 }, { t: 2 }, {}]);
      valve.publish('report', { position: 'open' });
      await cluster.pass(1000);
      assert.equal((await read('p/hall/a'))['position'], 'open');
    });
  }
});
