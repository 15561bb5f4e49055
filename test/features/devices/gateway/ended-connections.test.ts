import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

describe('the queued reports of a connection that has ended', () => {
  for (const subscribes of [true, false]) {
    it(`leave the device at its next connection, which ${subscribes ? 'subscribes' : 'only reports'}`, async () => {
      const cluster = new SimCluster(1, ['a', 'b']);
      const fleet = new SimFleet(cluster);
      await cluster.settle(Promise.all(['a', 'b'].map((node) => fleet.start(node))));
      await cluster.pass(7000);
      cluster.network.faults.setEdge('a', 'b', { delayMinMs: 30, delayMaxMs: 30 });
      const { devices, bus } = cluster.node('b');
      let newest = { topic: '', version: 0 };
      bus.subscribe(['/device/*/*/online', '/device/*/*/offline'], ({ topic, value }) => {
        const version = Number(readField(value, 'version'));
        if (version > newest.version) newest = { topic, version };
      });
      await cluster.pass(500);
      // The reports wait longer if node b owns the record, which differs between the devices.
      for (const name of ['p/0', 'p/1', 'p/2', 'p/3']) {
        const first = fleet.connect('a', name);
        for (const value of [1, 2, 3, 4, 5]) first.publish('report', { value });
        first.close('lost');
        await cluster.pass(5);
        const second = fleet.connect('b', name);
        (subscribes ? second.subscribe() : second).publish('report', { value: 6 });
        await cluster.pass(3000);
        const { state, node } = await cluster.settle(devices.get(name));
        const { properties } = await cluster.settle(devices.read(name));
        assert.deepEqual([second.end, state, node, properties['value']], [undefined, 'online', 'b', 6]);
        assert.equal(newest.topic, `/device/${name}/online`);
      }
    });
  }
});
