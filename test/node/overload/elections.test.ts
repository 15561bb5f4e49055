import assert from 'node:assert/strict';
import { SimCluster, withCopies } from '../../../src/testing/sim-cluster.js';
import { BusyMachine } from './busy-machine.js';
import { findLeader, names, watchLosses } from './survivors.js';

describe('three nodes whose event loops need 100 ms for a turn', function () {
  this.timeout(360_000);

  for (const seed of [1, 2, 3, 4]) {
    it(`keep their sessions and slots while the leader of the registry is paused (seed ${seed}) @slow`, async () => {
      const cluster = new SimCluster(seed, names);
      const machines = names.map((name) => new BusyMachine(cluster, name));
      await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withCopies(names)))));
      const findLosses = await watchLosses(cluster);
      const leader = await findLeader(cluster);
      for (const [index, machine] of machines.entries()) machine.slowDown(93 + 7 * index);
      await cluster.pass(3000 + 700 * seed);
      cluster.network.machine(leader).loop.pause(12_000);
      await cluster.pass(10_000);
      assert.deepEqual(findLosses(leader), []);
    });
  }
});
