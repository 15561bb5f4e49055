import assert from 'node:assert/strict';
import type { StreamGap } from '../../../src/state/streams/api.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

describe('the gap of a replicated stream after a graceful restart of all nodes @slow', () => {
  for (const order of ['abc', 'bca', 'cab']) {
    for (const isConcurrent of [true, false]) {
      it(`begins at the shutdown (${order}, ${isConcurrent ? 'together' : 'one by one'})`, async () => {
        const names = order.split('');
        const cluster = new SimCluster(1, names);
        const start = async (): Promise<void> => {
          await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
          await cluster.pass(20_000);
        };
        await start();
        await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in'] }));
        await cluster.pass(5000);
        cluster.node('b').bus.publish('/in', 1);
        await cluster.pass(60_000);
        const stoppedMs = Math.floor(cluster.simulator.wallMs());
        if (isConcurrent) await cluster.settle(Promise.all(names.map((name) => cluster.stop(name))));
        else for (const name of names) await cluster.settle(cluster.stop(name));
        await cluster.pass(60_000);
        await start();
        const gaps: StreamGap[] = [];
        const readAll = async (): Promise<void> => {
          const stream = await cluster.node('a').streams.open('s');
          for await (const { value } of stream.read({ untilNow: true, onGap: (gap) => void gaps.push(gap) })) {
            assert.equal(value, 1);
          }
        };
        await cluster.settle(readAll());
        assert.deepEqual([...new Set(gaps.map(({ sinceMs = 0 }) => sinceMs >= stoppedMs))], [true]);
      });
    }
  }
});
