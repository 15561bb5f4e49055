import assert from 'node:assert/strict';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { BusyMachine } from './busy-machine.ts';
import { findLeader, names, watchLosses } from './survivors.ts';

describe('three nodes whose event loops need 100 ms for a turn', function () {
  this.timeout(360_000);

  for (let seed = 1; seed <= 16; seed += 1) {
    it(`keep their sessions and slots while the leader of the registry is paused (seed ${seed}) @slow`, async () => {
      const cluster = new SimCluster(seed, names);
      const machines = names.map((name) => new BusyMachine(cluster, name));
      await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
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

describe('three nodes whose election outlasts their sessions', function () {
  this.timeout(360_000);

  for (const turnMs of [200, 250, 300]) {
    it(`keep their slots, with turns of ${turnMs} ms @slow`, async () => {
      const cluster = new SimCluster(turnMs, names);
      const machines = names.map((name) => new BusyMachine(cluster, name));
      await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
      const findLosses = await watchLosses(cluster);
      const leader = await findLeader(cluster);
      for (const [index, machine] of machines.entries()) machine.slowDown(turnMs + 7 * index);
      await cluster.pass(4000);
      cluster.network.machine(leader).loop.pause(60_000);
      await cluster.pass(45_000);
      const sessions = names.filter((name) => name !== leader).map((name) => `session of ${name}`);
      assert.deepEqual(findLosses(leader), sessions);
    });
  }
});
