import assert from 'node:assert/strict';
import { must } from '../../src/base/assert.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { operationsContract } from '../../src/host/operations-service/operations-contract.ts';
import { findOpening } from '../../src/host/readiness.ts';
import { type SimDisk, healthyDisk } from '../../src/testing/sim-disk.ts';
import { type SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';
import { Outage, timeToWork, startNodes } from './outages.ts';

const three = ['a', 'b', 'c'];

/** Three voters with replication. Node a is the leader of a stream. */
async function begin(seed: number): Promise<SimCluster> {
  const { cluster } = await startNodes(seed, three, () => withReplication(three));
  await cluster.settle(cluster.node('a').streams.define('jobs'));
  await cluster.settle(Promise.all(three.map((name) => cluster.node(name).shared.counter('n').add())));
  await cluster.pass(3000);
  return cluster;
}

/** Writes to a stream, to keys of placement and to the registry. */
async function writeAll(cluster: SimCluster, name: string): Promise<readonly Outage[]> {
  const { streams, shared, registry } = cluster.node(name);
  const stream = await cluster.settle(streams.open('jobs'));
  const addAll = () => Promise.all(['k', 'l', 'm', 'o', 'p', 'q'].map((key) => shared.counter(key).add()));
  return [() => stream.append(1), addAll, () => registry.put('/k', 'value')].map((write) => new Outage(cluster, write));
}

const cuts = {
  'two one-way cuts': ({ network }: SimCluster) => {
    network.faults.cut('a', 'b');
    network.faults.cut('c', 'a');
  },
  'no TCP': ({ network }: SimCluster) => network.faults.cutStreams('a'),
};

/** Each one harms a disk, and returns its repair. */
const diskFaults: Readonly<Record<string, (disk: SimDisk) => () => void>> = {
  fails({ faults }) {
    Object.assign(faults, { writeFailPercent: 100, syncFailPercent: 100 });
    return () => void Object.assign(faults, healthyDisk());
  },
  hangs: (disk) => disk.hang(),
};

describe('nodes with replication', () => {
  for (const [kind, harm] of Object.entries(diskFaults)) {
    it(`keep working while a disk ${kind}, and can lose another node 15 s after its repair @slow`, async () => {
      const cluster = await begin(1);
      const outages = await writeAll(cluster, 'b');
      const repair = harm(cluster.disk('a'));
      await cluster.pass(13_000);
      for (const { longestMs } of outages) assert.ok(longestMs < 12_000, `${longestMs} ms`);
      repair();
      await cluster.pass(15_000);
      cluster.kill('c', 'reset');
      const later = await writeAll(cluster, 'a');
      await cluster.pass(5000);
      for (const { longestMs } of later) assert.ok(longestMs < 3000, `${longestMs} ms without c`);
      assert.equal(await cluster.settle(cluster.node('a').shared.counter('n').get()), 3);
    });
  }

  for (const [kind, cut] of Object.entries(cuts)) {
    it(`resume within 10 s without a node that gossips but has no link (${kind}), each time @slow`, async () => {
      const cluster = await begin(1);
      const outages = await writeAll(cluster, 'b');
      // After a minute, the node takes part in gossip again.
      for (const durationMs of [15_000, kind === 'no TCP' ? 75_000 : 15_000]) {
        cut(cluster);
        await cluster.pass(durationMs);
        cluster.network.faults.heal();
        const backMs = await timeToWork(cluster);
        assert.ok(backMs < 10_000, `back after ${backMs} ms`);
        await cluster.pass(5000);
      }
      for (const { longestMs } of outages) assert.ok(longestMs < 10_000, `${longestMs} ms`);
    });
  }

  const restarts = {
    'a crash loop with a wiped folder': async (cluster: SimCluster, start: () => void) => {
      for (let round = 0; round < 5; round += 1) {
        cluster.kill('a', 'reset');
        if (round === 1) cluster.disk('a').erase();
        start();
        await cluster.pass(round < 4 ? 300 + 1200 * round : 0);
      }
    },
    'a quick start from an old folder': async (cluster: SimCluster, start: () => void) => {
      const backup = cluster.disk('a').backUp();
      await cluster.pass(3000);
      cluster.kill('a', 'reset');
      cluster.disk('a').restore(backup);
      start();
    },
  };
  for (const [kind, restart] of Object.entries(restarts)) {
    for (const isStarved of [false, true]) {
      it(`recover from ${kind}${isStarved ? ', after a time with little processor time' : ''} @slow`, async () => {
        const cluster = await begin(2);
        const starts: Promise<unknown>[] = [];
        const outages = await writeAll(cluster, 'b');
        await restart(cluster, () => starts.push(cluster.start('a', withReplication(three))));
        const random = cluster.simulator.random.fork('blocks');
        for (let round = 0; round < (isStarved ? 12 : 0); round += 1) {
          for (const name of three) cluster.network.machine(name).loop.pause(2000 + random.below(1400));
          await cluster.pass(3500);
        }
        const from = cluster.simulator.now();
        await cluster.settle(must(starts.at(-1), 'a start'));
        for (const name of three) {
          const { streams, shared } = cluster.node(name);
          await cluster.settle(streams.open('jobs').then((stream) => stream.append(2)));
          assert.equal(await cluster.settle(shared.counter('n').get()), 3);
        }
        const backMs = cluster.simulator.now() - from;
        assert.ok(backMs < 15_000, `back after ${backMs} ms`);
        if (!isStarved) for (const { longestMs } of outages) assert.ok(longestMs < 4000, `${longestMs} ms`);
      });
    }
  }

  it('are not ready after a disk loss until they vote again, and can then lose another node @slow', async () => {
    const cluster = await begin(1);
    cluster.kill('a', 'reset');
    cluster.disk('a').erase();
    const { startup } = await cluster.settle(cluster.start('a', withReplication(three)));
    const reasons = new Set<string | undefined>();
    const isReady = (): boolean => reasons.add(findOpening(startup)).has(undefined) && reasons.has('voter');
    assert.ok(await cluster.simulator.runUntil(isReady, 15_000), [...reasons].join());
    cluster.kill('b', 'reset');
    await cluster.pass(3000);
    await cluster.settle(cluster.node('c').registry.put('/k', 'value'));
    assert.equal(findOpening(startup), undefined);
  });

  it('do not mistake a voter that starts with a full disk for a second registry @slow', async () => {
    const errors: string[] = [];
    const logger = { ...silentLogger, error: (text: string) => void errors.push(text) };
    const { cluster } = await startNodes(1, three, () => ({ logger }));
    cluster.kill('c', 'reset');
    cluster.disk('c').faults.totalBytes = 1;
    await cluster.settle(cluster.start('c', { data: 'data', registry: withReplication(three).registry, logger }));
    await cluster.pass(10_000);
    assert.ok(errors.some((text) => text.includes('no longer votes')));
    assert.deepEqual(
      errors.filter((text) => text.includes('two registries')),
      [],
    );
  });

  for (const isRestarted of [false, true]) {
    it(`tell a backup of a voter that ${isRestarted ? 'starts' : 'runs'} with a full disk @slow`, async () => {
      const cluster = await begin(1);
      if (isRestarted) cluster.kill('c', 'reset');
      cluster.disk('c').faults.totalBytes = 1;
      const options = { data: 'data', registry: withReplication(three).registry };
      if (isRestarted) await cluster.settle(cluster.start('c', options));
      await cluster.settle(cluster.node('a').registry.put('/k', 'value'));
      await cluster.pass(10_000);
      const operations = cluster.node('a').rpc.client(operationsContract);
      const read = (node: string) => cluster.settle(operations.condition(undefined, { node }));
      const [healthy, full] = [await read('a'), await read('c')];
      assert.deepEqual([healthy.voters.length, healthy.votersOnFullDisk], [3, undefined]);
      assert.deepEqual([full.voters, full.votersOnFullDisk], [[], healthy.voters]);
    });
  }

  it('rewrite the registry and the state from memory if their files are deleted @slow', async () => {
    const cluster = await begin(1);
    await cluster.settle(cluster.node('a').registry.put('/k', 'kept'));
    for (const name of three) cluster.disk(name).remove(/^(?!.*jobs|logs$)/);
    await cluster.pass(12_000);
    cluster.failPower();
    await cluster.settle(Promise.all(three.map((name) => cluster.start(name, withReplication(three)))));
    await cluster.pass(5000);
    assert.equal((await cluster.settle(cluster.node('b').registry.get('/k')))?.value, 'kept');
    assert.equal(await cluster.settle(cluster.node('b').shared.counter('n').get()), 3);
    assert.ok(cluster.disk('a').names.has('scalebus.json'));
  });
});
