import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import type { BusFault, GroupStrategy } from '../../../src/cluster/bus/api.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';
import { TestCluster } from './three-nodes.ts';

class Order {
  readonly lines = Promise.resolve([]);
}

describe('a publisher and its local subscriptions', () => {
  it('are unaffected by a remote subscription to which the value cannot be sent', async () => {
    const cluster = new TestCluster();
    await cluster.add('shop', 'other');
    const bus = cluster.bus('shop');
    const got: unknown[] = [];
    const faults: BusFault[] = [];
    bus.onFault((fault) => faults.push(fault));
    bus.subscribe('/order', ({ value }) => void got.push(value));
    const order = new Order();
    const publish = (): unknown[] => [bus.publish('/order', order), bus.publish('/order', order, { key: 'k' })];
    const alone = { local: 1, nodes: 0, groups: 0, dropped: 0 };
    assert.deepEqual(publish(), [alone, alone]);
    const tap = cluster.bus('other').tap('/**', { sample: 0.01 }).subscribe();
    await cluster.sim.runAsync(500);
    assert.deepEqual(publish(), [
      { ...alone, dropped: 1 },
      { ...alone, dropped: 1 },
    ]);
    const confirmed = bus.publishConfirmed('/order', order).catch(recoverReport);
    const { missing, confirmed: names } = await cluster.sim.settle(confirmed, 100);
    assert.deepEqual([missing, names], [[{ node: 'other', why: 'dropped' }], ['shop']]);
    tap.unsubscribe();
    await cluster.sim.runAsync(500);
    assert.deepEqual(publish(), [alone, alone]);
    assert.deepEqual(
      got,
      Array.from({ length: 7 }, () => order),
    );
    assert.deepEqual(
      faults.map(({ kind, topic, error }) => [
        kind,
        topic,
        error.code,
        /lines: an instance of Promise/.test(error.message),
      ]),
      Array.from({ length: 3 }, () => ['unsendable', '/order', 'invalid-value', true]),
    );
    await cluster.stop();
  });

  it('get a local reply to a request that cannot be sent to other nodes', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const responder = cluster.bus('b').respond('/q', () => 'b');
    await cluster.sim.settle(responder.ready({ scope: 'cluster' }), 1000);
    const request = (): Promise<{ value: unknown }> => cluster.bus('a').request('/q', new Order());
    await assert.rejects(cluster.sim.settle(request(), 100), { code: 'invalid-value' });
    cluster.bus('a').respond('/q', () => 'a');
    assert.equal((await cluster.sim.settle(request(), 100)).value, 'a');
    await cluster.stop();
  });
});

describe('a group whose members are all unreachable', () => {
  it('counts events as dropped, and pauses a source that supports backpressure', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const got: unknown[] = [];
    const group = { name: 'g', strategy: 'random' } as const;
    const member = cluster.bus('b').subscribe('/t', ({ value }) => void got.push(value), { group, overflow: 'block' });
    await cluster.sim.settle(member.ready({ scope: 'cluster' }), 1000);
    cluster.suspect('a', 'b');
    assert.deepEqual(cluster.bus('a').publish('/t', 0), { local: 0, nodes: 0, groups: 0, dropped: 1 });
    async function* numbers(): AsyncGenerator<number> {
      yield* [1, 2, 3];
    }
    const report = cluster.bus('a').publishFrom('/t', numbers());
    await cluster.sim.runAsync(1000);
    assert.deepEqual(got, []);
    cluster.trust('a', 'b');
    const { receipt } = await cluster.sim.settle(report, 1000);
    await cluster.sim.runAsync(100);
    assert.deepEqual([receipt.dropped, got], [0, [1, 2, 3]]);
    await cluster.stop();
  });
});

describe('a group that two nodes created at the same time', () => {
  it('is reported once when they chose different strategies', async () => {
    const warnings: unknown[] = [];
    const warn = (_: string, fields: unknown): void => void warnings.push(fields);
    const cluster = new TestCluster(1, { logger: { ...silentLogger, warn } });
    await cluster.add('a', 'b');
    const join = (node: string, strategy: GroupStrategy, topic: string): unknown =>
      cluster.bus(node).subscribe(topic, () => undefined, { group: { name: 'g', strategy } });
    join('a', 'random', '/t');
    join('b', 'oldest', '/t');
    join('b', 'oldest', '/u');
    await cluster.sim.runAsync(100);
    const fields = { group: 'g', strategy: 'random', here: 'oldest' };
    assert.deepEqual(warnings, [
      { ...fields, node: 'a' },
      { ...fields, node: 'b', strategy: 'oldest', here: 'random' },
    ]);
    await cluster.stop();
  });
});
