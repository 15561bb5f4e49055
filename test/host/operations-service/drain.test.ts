import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { startVoters } from '../../state/registry/embedded/voter-cluster.ts';
import { BusyCluster } from '../../features/operations/busy-cluster.ts';

describe('drain @slow', () => {
  it('of two nodes concurrently stops only the one that the registry can lose', async () => {
    const { cluster } = await new BusyCluster(1).prepare();
    const [a, b, c] = [cluster.node('a'), cluster.node('b'), cluster.node('c')];
    const drains = ['a', 'b'].map((node) =>
      invokeOnNode(c.rpc, { node, timeoutMs: 60_000 }, 'drain', { waitMs: 20_000 }),
    );
    const results = await cluster.settle(Promise.allSettled(drains));
    assert.deepEqual([a.state, b.state].toSorted(), ['running', 'stopped']);
    assert.match(String(results.find((one) => one.status === 'rejected')?.reason), /registry would lose its majority/);
    await cluster.settle(c.registry.put('/still', 'works'));
  });

  it('does not count a removed voter that still runs', async () => {
    const { cluster, voters, guest } = await startVoters(5);
    const backend = guest.createBackend(voters, 10_000);
    for (const address of ['v3:7700', 'v4:7700']) await cluster.settle(backend.changeVoters('remove', address));
    await cluster.settle(cluster.stop('v2'));
    const drain = (node: string): Promise<void> =>
      cluster.settle(invokeOnNode(cluster.node('v0').rpc, { node, timeoutMs: 9000 }, 'drain', { waitMs: 3000 }));
    for (const removed of ['v3', 'v4']) {
      await assert.rejects(drain('v1'), /registry would lose its majority/);
      await drain(removed);
      await cluster.until(() => cluster.node(removed).state === 'stopped');
    }
  });

  it('lets a module in a group, such as a rule or a bridge, process its in-flight and queued events', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c', 'p']);
    await cluster.startAll({});
    const taken: unknown[] = [];
    for (const name of ['a', 'b', 'c']) {
      const { bus, parts } = cluster.node(name);
      const subscription = bus.subscribe('/n', ({ value }) => sleep(parts.clock, 3).then(() => taken.push(value)), {
        group: { name: 'rule', strategy: 'random' },
        concurrencyMax: 1,
      });
      parts.onStop('rule', () => Promise.resolve(subscription.stop()));
    }
    await cluster.pass(2000);
    const stops: Promise<void>[] = [];
    for (let number = 0; number < 600; number += 1) {
      cluster.node('p').bus.publish('/n', number);
      if (number === 300 || number === 400) stops.push(cluster.stop(number === 300 ? 'a' : 'b'));
      await cluster.pass(0.3);
    }
    await cluster.settle(Promise.all(stops));
    await cluster.pass(3000);
    assert.deepEqual([taken.length, new Set(taken).size], [600, 600]);
  });

  it('gives the backlog of a group no more than drainMs in a program without modules', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll({ drainMs: 2000 });
    const { bus, parts } = cluster.node('a');
    bus.subscribe('/n', () => sleep(parts.clock, 100), {
      group: { name: 'work', strategy: 'random' },
      concurrencyMax: 1,
    });
    for (let number = 0; number < 100; number += 1) bus.publish('/n', number);
    const startMs = cluster.simulator.now();
    await cluster.settle(cluster.stop('a'));
    assert.equal(Math.round((cluster.simulator.now() - startMs) / 1000), 2);
  });

  it('of all nodes concurrently completes', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    await cluster.startAll({});
    await cluster.pass(2000);
    const all = ['a', 'b', 'c'].map((name) => cluster.node(name));
    await cluster.settle(
      Promise.all(
        all.map(({ rpc, name }) => invokeOnNode(rpc, { node: name, timeoutMs: 60_000 }, 'drain', { waitMs: 20_000 })),
      ),
    );
    await cluster.until(() => all.every(({ state }) => state === 'stopped'));
  });

  it('keeps a node running while a stream has no second replica, unless it is forced', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll({ data: '/data' });
    const a = cluster.node('a');
    await cluster.settle(a.streams.define('s', { copies: 2 }));
    await cluster.settle(cluster.stop('b'));
    await cluster.pass(5000);
    const drain = (waitMs: number): Promise<void> =>
      cluster.settle(invokeOnNode(a.rpc, { node: 'a', timeoutMs: 9000 }, 'drain', { waitMs }));
    await assert.rejects(drain(2000), /a keeps running, because on a stream s lacks an in-sync replica/);
    assert.equal(a.state, 'running');
    await drain(0);
    await cluster.until(() => a.state === 'stopped');
  });
});

describe('drain with a partitioned stream', () => {
  let cluster: SimCluster;
  const drain = (node: string): Promise<void> =>
    cluster.settle(invokeOnNode(cluster.node('a').rpc, { node, timeoutMs: 9000 }, 'drain', { waitMs: 5000 }));

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll({ data: '/data' });
    await cluster.settle(cluster.node('a').streams.define('s', { copies: 2, partitions: 2 }));
  });

  it('stops a node when each partition has an in-sync replica, and otherwise lists those without one', async () => {
    await drain('b');
    await cluster.until(() => cluster.node('b').state === 'stopped');
    await assert.rejects(drain('a'), /because on a stream s\.part-0 lacks .*; on a stream s\.part-1 lacks/);
    assert.equal(cluster.node('a').state, 'running');
  });
});

describe('drain with three replicas', () => {
  it('keeps both in-sync replicas of a stream running while the third lags, and lets that one stop @slow', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    await cluster.startAll({ data: '/data' });
    const { streams, rpc } = cluster.node('a');
    const drain = (node: string): Promise<void> =>
      cluster.settle(invokeOnNode(rpc, { node, timeoutMs: 9000 }, 'drain', { waitMs: 2000 }));
    cluster.disk('c').faults.totalBytes = 0;
    const stream = await cluster.settle(streams.define('s', { copies: 3 }));
    await cluster.settle(stream.append(1));
    for (const node of ['a', 'b']) await assert.rejects(drain(node), /stream s has only 2 of its 3 replicas in sync/);
    await drain('c');
  });
});

describe('the cluster key', () => {
  it('is rotated in three rolling restarts', async () => {
    const [old, next] = ['the old key of the cluster', 'the new key of the cluster'];
    const cluster = new SimCluster(1, ['a', 'b']);
    await cluster.startAll({ key: old });
    for (const keys of [{ key: old, acceptedKeys: [next] }, { key: next, acceptedKeys: [old] }, { key: next }]) {
      for (const [name, other] of [
        ['a', 'b'],
        ['b', 'a'],
      ] as const) {
        await cluster.settle(cluster.stop(name));
        const { rpc } = await cluster.settle(cluster.start(name, { ...keys, joinRequired: true }));
        assert.equal(
          (await cluster.settle(invokeOnNode(rpc, { node: other, timeoutMs: 100 }, 'condition', undefined))).storage,
          'none',
        );
      }
    }
    await cluster.settle(cluster.stop('a'));
    await assert.rejects(cluster.settle(cluster.start('a', { key: old, joinRequired: true })), { code: 'join-failed' });
  });
});
