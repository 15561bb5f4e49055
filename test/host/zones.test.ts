import assert from 'node:assert/strict';
import { healthOf } from '../../src/host/node-health.ts';
import { Ranking } from '../../src/state/placement/machine/ranking.ts';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';

/** The letter of a name is its zone. */
const names = ['x1', 'y1', 'z1', 'x2', 'y2', 'z2'];
const keys = Array.from({ length: 12 }, (_, index) => `k${index}`);

function toZones(nodes: readonly string[]): string {
  return nodes
    .map((name) => name.charAt(0))
    .toSorted()
    .join('');
}

async function startZones(nodes: readonly string[], voters: readonly string[], seed = 1): Promise<SimCluster> {
  const cluster = new SimCluster(seed, nodes);
  const start = (name: string) => cluster.start(name, { ...withReplication(voters), tags: { zone: name.charAt(0) } });
  await cluster.settle(Promise.all(nodes.map(start)));
  await cluster.pass(5000);
  return cluster;
}

function listZonePoints(cluster: SimCluster): readonly string[] {
  const all = cluster.running.flatMap((name) => healthOf(cluster.node(name)).weakPoints());
  return [...new Set(all.map(({ subject, message }) => `${subject}: ${message}`))].filter((text) => /zone/.test(text));
}

describe('nodes with a zone tag', function zones() {
  this.timeout(120_000);

  it('place the replicas of each slot in other zones than its owner', () => {
    const ranking = new Ranking(names.map((name) => ({ name, host: name, zone: name.charAt(0), isSettled: true })));
    for (let slot = 0; slot < 256; slot += 1) {
      const owner = ranking.firstOf(slot) ?? '';
      const copies = ranking.followersOf(slot, owner).map(({ name }) => name);
      assert.deepEqual([toZones([owner, ...copies.slice(0, 2)]), copies.length], ['xyz', 5]);
    }
  });

  for (const [index, lost] of ['x', 'y', 'z'].entries()) {
    it(`continue with all their data when the zone ${lost} is lost${index > 0 ? ' @slow' : ''}`, async () => {
      const cluster = await startZones(names, ['x1', 'y1', 'z1'], index + 1);
      const node = cluster.node(lost === 'x' ? 'y2' : 'x2');
      await cluster.settle(Promise.all(names.map((name) => cluster.node(name).shared.map('m').get('k0'))));
      const define = (key: string, at: number) => cluster.node(names[at % names.length] ?? '').streams.define(key);
      await cluster.settle(Promise.all(keys.map(define)));
      const streams = await cluster.settle(Promise.all(keys.map((key) => node.streams.open(key))));
      const map = node.shared.map('m');
      await cluster.pass(20_000);
      await cluster.settle(
        Promise.all([...streams.map((one) => one.append('before')), ...keys.map((key) => map.set(key, 1))]),
      );
      const infos = await cluster.settle(Promise.all(streams.map((one) => one.info())));
      assert.deepEqual(
        new Set(infos.map(({ home, copyNodes = [] }) => toZones([home, ...copyNodes]))),
        new Set(['xyz']),
      );
      assert.deepEqual(listZonePoints(cluster), []);

      for (const name of names) if (name.startsWith(lost)) cluster.kill(name, 'silent');
      await cluster.pass(20_000);
      await cluster.settle(
        Promise.all([...streams.map((one) => one.append('after')), ...keys.map((key) => map.set(`${key}+`, 2))]),
      );
      const values = await cluster.settle(Promise.all(keys.map((key) => map.get(key))));
      assert.deepEqual(new Set(values), new Set([1]));
      const read = async (stream: (typeof streams)[number]): Promise<string> => {
        const found: unknown[] = [];
        for await (const { value } of stream.read({ untilNow: true })) found.push(value);
        return found.join();
      };
      assert.deepEqual(new Set(await cluster.settle(Promise.all(streams.map(read)))), new Set(['before,after']));
    });
  }

  it('warn about a zone with a majority of the voters, and about data stored in only one zone', async () => {
    const cluster = await startZones(['x1', 'x2', 'y1'], ['x1', 'x2', 'y1']);
    // The data node in the other zone would hold replicas of a stored type.
    const counter = { stored: false, state: { count: 0 }, methods: { read: () => 0 } };
    for (const name of ['x1', 'x2']) await cluster.settle(cluster.node(name).objects.define('counter', counter));
    await cluster.pass(5000);
    assert.deepEqual(listZonePoints(cluster), [
      'registry: 2 of its 3 voters are in the zone x, so all strict data stops with that zone',
      'objects of the type counter: all its replicas are in the zone x',
    ]);
  });

  it('warn once for all data if there is only one zone', async () => {
    const nodes = ['x1', 'x2', 'x3'];
    assert.deepEqual(listZonePoints(await startZones(nodes, nodes)), [
      'all stored data: all its replicas are in the zone x',
    ]);
  });
});
