import assert from 'node:assert/strict';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { echoOf, Outage, timeUntil } from '../../node/outages.ts';

const key = 'the key of the edge';
const hubs = ['a', 'b', 'c'];
const rights = {
  publish: ['/up', '/device/**'],
  answer: ['/command', '/device/**'],
  call: ['echo-hub'],
  serve: ['echo-edge'],
};

/** A hub of three nodes, and an edge whose nodes have these nodes of the hub as addresses. `e1` carries. Its program runs on `app`. */
async function start(ways: Readonly<Record<string, readonly string[]>>): Promise<SimCluster> {
  const cluster = new SimCluster(1, hubs);
  await cluster.startAll({ data: 'data', accounts: { hall: { key, ...rights } } });
  cluster.node('c').rpc.register(echoOf('hub'), { say: (text) => text });
  const hall = { label: 'hall', seeds: ['app:7700'] };
  const { rpc, bus } = await cluster.settle(cluster.start('app', hall));
  rpc.register(echoOf('edge'), { say: (text) => text });
  bus.respond('/command', () => Promise.reject(new Error('refused')));
  for (const [name, nodes] of Object.entries(ways)) {
    const edge = { hub: nodes.map((node) => `${node}:7700`), name: 'hall', key };
    await cluster.settle(cluster.start(name, { ...hall, data: 'data', edge }));
    await cluster.pass(2000);
  }
  return cluster;
}

/** Checks that the hub passes nothing to a dead link: a call would wait there, and a refusal would wait for that second answer. */
async function assertAnswered(cluster: SimCluster): Promise<void> {
  const { rpc, bus } = cluster.node('c');
  assert.equal(rpc.instances(echoOf('edge')).length, 1);
  assert.equal(await cluster.settle(rpc.client(echoOf('edge')).say('hello'), 100), 'hello');
  await assert.rejects(cluster.settle(bus.request('/command', 1), 100), /refused/);
}

describe('the node that carries the live link of an edge', () => {
  for (const [name, ways] of Object.entries({
    'the next node has the same node of the hub': { e1: ['a'], e2: ['a'], e3: ['a'] },
    'the next node has another node of the hub': { e1: ['a'], e2: ['b'] },
    'it moves to another node of the hub': { e1: ['a', 'b'] },
  })) {
    it(`is replaced within 5 s after its link is cut, if ${name} @slow`, async () => {
      const cluster = await start(ways);
      const { rpc, bus } = cluster.node('app');
      const fleet = new SimFleet(cluster);
      await cluster.settle(fleet.open(cluster.node('app')));
      fleet.connect('app', 'p/a').subscribe();
      const { devices } = cluster.node('c');
      await cluster.settle(devices.get('p/a'));
      const seen: unknown[] = [];
      cluster.node('c').bus.subscribe('/up', ({ value }) => seen.push(value));
      let sent = 0;
      const calls = new Outage(cluster, () => {
        bus.publish('/up', (sent += 1));
        return rpc.client(echoOf('hub')).say('hello', { timeoutMs: 100 });
      });
      await cluster.pass(1000);
      cluster.network.faults.cut('e1', 'a');
      await cluster.pass(5000);
      await assertAnswered(cluster);
      assert.equal((await cluster.settle(devices.command('p/a', 'fan', 2), 1000)).status, 'replied');
      cluster.network.faults.heal();
      await cluster.pass(20_000);
      await assertAnswered(cluster);
      assert.equal((await cluster.settle(devices.get('p/a'))).state, 'online');
      assert.ok(calls.longestMs <= 5000, `${calls.longestMs} ms`);
      assert.equal(new Set(seen).size, seen.length);
      assert.ok(seen.includes(sent - 1));
    });
  }

  for (const node of ['a', 'b']) {
    it(`stops getting requests within 10 s after its machine fails, if its successor uses node ${node} @slow`, async () => {
      const cluster = await start({ e1: ['a'], e2: [node] });
      cluster.kill('e1', 'silent');
      await cluster.pass(10_000);
      await assertAnswered(cluster);
    });
  }

  it('keeps its pending calls while all nodes are cut off from the hub @slow', async () => {
    const cluster = await start({ e1: ['a'], e2: ['a'] });
    for (const cutMs of [4000, 6000, 9000, 12_000]) {
      cluster.network.faults.partition(hubs, ['app', 'e1', 'e2']);
      const answer = cluster.node('app').rpc.client(echoOf('hub')).say('hello', { timeoutMs: 60_000 });
      await cluster.pass(cutMs);
      cluster.network.faults.heal();
      assert.equal(await cluster.settle(answer), 'hello');
      await cluster.pass(15_000);
    }
  });

  it('runs on each side of a partitioned edge @slow', async () => {
    const cluster = await start({ e1: ['a'], e2: ['b'] });
    const seen: unknown[] = [];
    const { bus, rpc } = cluster.node('c');
    bus.subscribe('/up', ({ value }) => seen.push(value));
    cluster.node('e2').rpc.register(echoOf('edge'), { say: (text) => text });
    cluster.network.faults.partition(['app', 'e1'], ['e2']);
    await timeUntil(cluster, () => rpc.instances(echoOf('edge')).length === 2);
    await cluster.pass(1000);
    for (let round = 0; round < 100; round += 1) {
      for (const name of ['e1', 'e2']) cluster.node(name).bus.publish('/up', name);
      await cluster.pass(100);
    }
    assert.equal(seen.length, 200);
  });
});
