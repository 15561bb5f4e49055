import assert from 'node:assert/strict';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { absences } from '../../node/outages.ts';

const key = 'the key of the edge';
const hubs = ['a', 'b', 'c'];
const addresses = hubs.map((name) => `${name}:7700`);

/** Each disturbs `a`, the node of the hub to which the edge is connected. */
const outages: Record<string, (cluster: SimCluster) => unknown> = {
  stops: (cluster) => void cluster.stop('a'),
  dies: (cluster) => cluster.kill('a', 'silent'),
  'is cut off from the edge': (cluster) => cluster.network.faults.partition(['a'], ['edge']),
  'is paused': (cluster) => absences.pause(cluster, 'a', 15_000),
};

describe('the states of the devices behind an edge', () => {
  for (const [what, begin] of Object.entries(outages)) {
    it(`end equal at the hub if they change while its node ${what}`, async () => {
      const cluster = new SimCluster(1, [...hubs, 'edge']);
      cluster.objectSlots = 4;
      const accounts = { edge: { key, publish: ['/device/**'] } };
      const options = { data: 'data', copies: 3, registry: { voters: addresses }, accounts } as const;
      await cluster.settle(Promise.all(hubs.map((name) => cluster.start(name, options))));
      const edge = { hub: addresses, key };
      await cluster.settle(cluster.start('edge', { data: 'data', label: 'edge', seeds: [], edge }));
      const fleet = new SimFleet(cluster);
      for (const name of [...hubs, 'edge']) await cluster.settle(fleet.open(cluster.node(name)));
      const connect = (kind: string) => [1, 2, 3].map((n) => fleet.connect('edge', `p/${kind}${n}`).subscribe());
      const statesAt = async (node: string): Promise<readonly string[]> => {
        const { devices } = await cluster.settle(cluster.node(node).devices.list({}));
        return devices.map(({ device, state, reason = '' }) => `${device} ${state} ${reason}`);
      };
      connect('stays');
      const leaving = connect('leaves');
      for (const device of [...connect('left'), ...connect('returns')]) device.close('left');
      await cluster.pass(5000);
      assert.equal((await cluster.settle(cluster.node('c').devices.get('p/stays1'))).node, 'a');

      begin(cluster);
      for (const device of leaving) device.close('left');
      connect('returns');
      connect('arrives');
      await cluster.pass(60_000);
      const expected = await statesAt('edge');
      assert.equal(expected.length, 15);
      assert.deepEqual(await statesAt('c'), expected);
    });
  }
});
