import assert from 'node:assert/strict';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('the queue of reports for a full stream', function () {
  this.timeout(120_000);

  it('keeps their order while the stream drains', async () => {
    const names = ['a', 'b', 'c'];
    const cluster = new SimCluster(1, names);
    await cluster.startAll({ data: 'data' });
    const retention = { events: 20, untilAcknowledged: true };
    const stream = await cluster.settle(
      cluster.node('a').streams.define('s', { topics: ['/in'], retention, whenFull: 'refuse' }),
    );
    const handled: unknown[] = [];
    stream.consumer('reader').handle(({ value }) => void handled.push(value));
    await cluster.pass(2000);
    // On slow disks, the stream gets space while one batch is being refused and the next one already waits.
    for (const name of names) cluster.disk(name).faults.delayMaxMs = 50;
    const values = Array.from({ length: 200 }, (_, index) => index);
    for (const value of values) {
      void nodeSinksOf(cluster.node('b')).keep('/in', value);
      await cluster.pass(10);
    }
    await cluster.until(() => handled.length === values.length);
    assert.deepEqual(handled, values);
  });
});
