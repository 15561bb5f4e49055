import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { findOpening } from '../../../../src/host/readiness.ts';
import type { Connections } from '../../../../src/io/transport/connections.ts';
import { RegistryLab } from '../../../testing/scenarios/registry/registry-lab.ts';
import { SimCluster } from '../../../../src/testing/index.ts';
import { createGuest, startVoters } from './voter-cluster.ts';

const hostName = (name: string): string => `${name}.example:7700`;

/** Three voters. Their list has host names, and their members have other addresses. */
async function startNamedVoters() {
  const names = ['v0', 'v1', 'v2'];
  const cluster = new SimCluster(1, names);
  for (const name of [...names, 'other']) {
    const { connections } = cluster.network.machine(name);
    const dial = connections.dial.bind(connections);
    const resolving: Pick<Connections, 'dial'> = {
      dial: (to, options) => dial({ ...to, host: to.host.replace('.example', '') }, options),
    };
    Object.assign(connections, resolving);
  }
  const options = { data: 'data', registry: { voters: names.map(hostName) } };
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.until(() => names.every((name) => cluster.node(name).registry.state === 'connected'));
  return { cluster, options };
}

describe('registry/embedded: voters that are addressed by host name', () => {
  it('are not ready after a disk loss until they can vote, so that the next one can then safely stop @slow', async () => {
    const { cluster, options } = await startNamedVoters();
    cluster.kill('v2', 'reset');
    cluster.disk('v2').erase();
    // It finds the leader before it finds itself.
    cluster.network.faults.setEdge('v2', 'v2', { delayMinMs: 200, delayMaxMs: 200 });
    const { startup } = await cluster.settle(cluster.start('v2', options));
    await cluster.until(() => findOpening(startup) === undefined);
    cluster.kill('v1', 'reset');
    await cluster.pass(3000);
    await cluster.settle(cluster.node('v0').registry.put('/k', 'value'));
  });

  for (const how of ['reset', 'silent'] as const) {
    it(`let another node become ready while one of them is down (${how})`, async () => {
      const { cluster, options } = await startNamedVoters();
      cluster.kill('v2', how);
      const { startup } = await cluster.settle(cluster.start('other', options));
      await cluster.until(() => findOpening(startup) === undefined, how === 'reset' ? 200 : 2200);
      assert.equal(await cluster.simulator.runUntil(() => findOpening(startup) !== undefined, 7000), false);
    });
  }

  it('are not ready without a vote, although a voter that was removed earlier does not know them @slow', async () => {
    const { cluster, options } = await startNamedVoters();
    const operator = createGuest(cluster).createBackend(['v0:7700', 'v1:7700', 'v2:7700'], 20_000);
    await cluster.settle(operator.changeVoters('remove', hostName('v1')));
    await cluster.settle(cluster.start('other', options));
    await cluster.settle(operator.changeVoters('add', hostName('other')));
    for (const name of ['v2', 'other']) cluster.kill(name, 'reset');
    cluster.disk('other').erase();
    const { startup } = await cluster.settle(cluster.start('other', options));
    assert.equal(await cluster.simulator.runUntil(() => findOpening(startup) === undefined, 12_000), false);
    await cluster.settle(cluster.start('v2', options));
    await cluster.until(() => findOpening(startup) === undefined);
  });
});

/** Nine voters. Those that are returned do not lead, and have started again with an empty disk. */
async function wipeOfNine(count: number) {
  const lab = new RegistryLab(1, 9);
  await lab.startAll();
  await lab.settle(lab.createClient('c').put('/k', 'kept'));
  const leader = must(lab.leader, 'a leader');
  const wiped = lab.firstVoters.filter((name) => name !== leader.status.node).slice(0, count);
  for (const name of wiped) {
    lab.kill(name, 'process');
    lab.network.machine(name).disk.erase();
    await lab.settle(lab.start(name));
  }
  return { lab, leader, wiped };
}

describe('registry/embedded: nine voters', () => {
  for (const count of [1, 4]) {
    it(`readmit ${count} of them with an empty disk`, async () => {
      const { lab } = await wipeOfNine(count);
      await lab.until(() => lab.isSettled && lab.leader?.status.voters.length === 9);
      assert.deepEqual([lab.leader?.state.store.keys, lab.faults], [1, []]);
    });
  }

  it('readmit one although the leader dies after the removal of its old id', async () => {
    const { lab, leader, wiped } = await wipeOfNine(1);
    const others = [...lab.servers.values()].flatMap(({ voter }) => voter ?? []);
    const isRemoved = (): boolean => others.filter(({ machine }) => machine.log.voters.length === 8).length > 4;
    assert.ok(await lab.simulator.runUntil(isRemoved, 20_000));
    assert.equal(leader.machine.log.voters.length, 8);
    lab.kill(leader.status.node, 'process');
    const server = must(lab.servers.get(wiped[0] ?? ''), 'the wiped voter');
    assert.equal(server.awaitsReadmission([leader.status.voters]), true);
    await lab.settle(lab.start(leader.status.node));
    await lab.until(() => lab.isSettled && lab.leader?.status.voters.length === 9);
    assert.equal(server.awaitsReadmission([lab.firstVoters]), false);
  });

  it('readmit one after the leader dies, although another one takes the free seat first', async () => {
    const { lab, leader, wiped } = await wipeOfNine(2);
    const others = [...lab.servers.values()].flatMap(({ voter }) => voter ?? []);
    const isRemoved = (): boolean => others.filter(({ machine }) => machine.log.voters.length === 8).length > 4;
    assert.ok(await lab.simulator.runUntil(isRemoved, 20_000));
    const dropped = must(
      wiped.find((name) => !leader.status.voters.includes(name)),
      'a removed voter',
    );
    for (const name of lab.firstVoters) lab.network.faults.setEdge(dropped, name, { delayMinMs: 100, delayMaxMs: 100 });
    lab.kill(leader.status.node, 'process');
    await lab.settle(lab.start(leader.status.node));
    await lab.until(() => lab.isSettled && lab.leader?.status.voters.length === 9);
  });

  for (const disk of ['its old', 'an empty']) {
    it(`do not readmit one that an operator has removed, and that has ${disk} disk`, async () => {
      const { lab, leader } = await wipeOfNine(0);
      const removed = must(
        lab.firstVoters.find((name) => name !== leader.status.node),
        'a follower',
      );
      await lab.settle(lab.createBackend('operator').changeVoters('remove', removed));
      for (const name of [removed, leader.status.node]) lab.kill(name, 'process');
      if (disk === 'an empty') lab.network.machine(removed).disk.erase();
      for (const name of [removed, leader.status.node]) await lab.settle(lab.start(name));
      await lab.simulator.runAsync(6000);
      assert.equal(lab.leader?.status.voters.length, 8);
    });
  }

  it('keep a wiped node unready until it is a voter again @slow', async () => {
    const { cluster, voters, guest } = await startVoters(5);
    const operator = guest.createBackend(voters, 20_000);
    for (const name of ['v5', 'v6', 'v7', 'v8']) {
      await cluster.settle(cluster.start(name, { data: 'data' }));
      await cluster.settle(operator.changeVoters('add', `${name}:7700`));
    }
    cluster.kill('v8', 'reset');
    cluster.disk('v8').erase();
    const { startup } = await cluster.settle(cluster.start('v8', { data: 'data' }));
    await cluster.until(() => findOpening(startup) === undefined, 15_000);
    for (const name of ['v4', 'v5', 'v6', 'v7']) cluster.kill(name, 'reset');
    await cluster.pass(3000);
    await cluster.settle(cluster.node('v0').registry.put('/k', 'value'));
  });
});
