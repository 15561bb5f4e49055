import assert from 'node:assert/strict';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';

describe('events whose handlers return the same promise', () => {
  it('complete individually and in order, and release their capacity', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { bus } = await cluster.settle(cluster.start('a'));
    const ends: ((isGood: boolean) => void)[] = [];
    const writes = [0, 1].map(
      () =>
        new Promise<void>((resolve, reject) => ends.push((isGood) => (isGood ? resolve() : reject(new Error('full'))))),
    );
    const subscription = bus.subscribe('/a', ({ value }) => writes[Number(value)], { concurrencyMax: 4 });
    const order: string[] = [];
    const all = [0, 0, 1, 1, 1, 0, 0].map(async (write, at) => {
      const { missing } = await bus.publishConfirmed('/a', write, { level: 'handled' }).catch(recoverReport);
      order.push(`${at} ${missing[0]?.why ?? 'handled'}`);
    });
    ends[1]?.(false);
    await cluster.pass(10);
    assert.deepEqual(order, ['2 handler-failed', '3 handler-failed', '4 handler-failed']);
    ends[0]?.(true);
    await cluster.settle(Promise.all(all));
    assert.deepEqual(order.slice(3), ['0 handled', '1 handled', '5 handled', '6 handled']);
    const { handled, failed, queued } = subscription.stats;
    assert.deepEqual({ handled, failed, queued }, { handled: 4, failed: 3, queued: 0 });
  });

  it('also complete if the promise is a subclass instance and an event arrives during completion', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { bus } = await cluster.settle(cluster.start('a'));
    class Write extends Promise<void> {}
    const ends: (() => void)[] = [];
    const write = new Write((resolve) => void ends.push(resolve));
    const subscription = bus.subscribe('/a', () => write, { concurrencyMax: 4 });
    const publish = () => bus.publishConfirmed('/a', 1, { level: 'handled' });
    const all = Promise.all([publish(), publish().then(publish)]);
    await cluster.pass(10);
    ends[0]?.();
    const missing = (await cluster.settle(all)).flatMap((report) => report.missing);
    assert.deepEqual([missing, subscription.stats.handled], [[], 3]);
  });
});
