import assert from 'node:assert/strict';
import { lan, local, type Profile, wan } from '../../src/cluster/membership/node-profiles.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

async function start(names: readonly string[], profile: Profile = lan(), seed = 1): Promise<SimCluster> {
  const cluster = new SimCluster(seed, names);
  await cluster.startAll({ profile });
  await cluster.pass(3000);
  return cluster;
}

/** Resolves with the simulated time until no other node lists it. */
async function remove(cluster: SimCluster, gone: string, how: 'reset' | 'silent'): Promise<number> {
  const startMs = cluster.simulator.now();
  cluster.kill(gone, how);
  await cluster.until(() =>
    cluster.running.every((one) =>
      cluster
        .node(one)
        .members()
        .every(({ name }) => name !== gone),
    ),
  );
  return cluster.simulator.now() - startMs;
}

describe('a member that fails', () => {
  const three = ['a', 'b', 'c'];

  it('is removed within a second if its machine refuses connections @slow', async () => {
    for (const profile of [local(), lan(), wan()]) {
      for (const seed of [1, 2, 3]) {
        const ms = await remove(await start(three, profile, seed), 'c', 'reset');
        assert.ok(ms < 1000, `${profile.kind}: ${ms} ms`);
      }
    }
  });

  it('is removed after several seconds of silence, and after about three times as long with wan', async () => {
    const times: number[] = [];
    for (const profile of [local(), lan(), wan()]) times.push(await remove(await start(three, profile), 'c', 'silent'));
    const [localMs = 0, lanMs = 0, wanMs = 0] = times;
    for (const ms of [localMs, lanMs]) assert.ok(ms > 5000 && ms < 10_000, times.join());
    assert.ok(wanMs > 2 * lanMs && wanMs < 4 * lanMs, times.join());
  });

  for (const awayMs of [1000, 600_000]) {
    it(`is rediscovered after ${awayMs} ms if it is the seed of the others, and has no seeds itself`, async () => {
      const cluster = new SimCluster(1, three);
      await cluster.settle(cluster.start('a', { seeds: [] }));
      await cluster.startAll({ seeds: ['a:7700'] });
      await remove(cluster, 'a', 'reset');
      await cluster.pass(awayMs);
      await cluster.settle(cluster.start('a', { seeds: [] }));
      await cluster.until(() => three.every((name) => cluster.node(name).members().length === 3), 600_000);
    });
  }

  it('may be the only seed, and a new node then joins through another member', async () => {
    const cluster = new SimCluster(1, three);
    await cluster.startAll({ seeds: ['a:7700'] });
    await remove(cluster, 'a', 'reset');
    const late = await cluster.settle(cluster.start('d', { seeds: ['c:7700'], joinRequired: true }));
    assert.deepEqual(new Set(late.members().map(({ name }) => name)), new Set(['b', 'c', 'd']));
  });

  it('counts toward a partition, which starts when half are lost and ends at a quarter', async () => {
    const cluster = await start([...three, 'd']);
    const { cluster: view } = cluster.node('a');
    await remove(cluster, 'd', 'reset');
    assert.deepEqual(view.partition, { knownCount: 4, lostCount: 1, partitioned: false, quorum: true });
    await remove(cluster, 'c', 'reset');
    assert.deepEqual(view.partition, { knownCount: 4, lostCount: 2, partitioned: true, quorum: false });
    await cluster.settle(cluster.start('c'));
    await cluster.until(() => view.partition.lostCount === 1);
    assert.deepEqual(view.partition, { knownCount: 4, lostCount: 1, partitioned: false, quorum: true });
  });

  it('leaves the other of two nodes without a quorum for an hour @slow', async () => {
    const cluster = await start(['a', 'b']);
    const { cluster: view } = cluster.node('a');
    await remove(cluster, 'b', 'reset');
    await cluster.pass(3_590_000);
    assert.throws(() => view.requireQuorum(), { code: 'quorum-lost' });
    await cluster.pass(20_000);
    assert.deepEqual(view.partition, { knownCount: 1, lostCount: 0, partitioned: false, quorum: true });
  });
});
