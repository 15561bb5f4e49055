import assert from 'node:assert/strict';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];

describe('a stream with replication', function takeover() {
  this.timeout(120_000);

  for (const [copies, how, pauseMsMax] of [
    [3, 'reset', 3000],
    [3, 'silent', 10_000],
    [2, 'reset', 60_000],
  ] as const) {
    it(`with ${copies} survives the loss of any node (${how}) intact, and accepts writes within ${pauseMsMax} ms @slow`, async () => {
      for (const [at, victim] of names.entries()) {
        const cluster = new SimCluster(1, names);
        await cluster.settle(
          Promise.all(names.map((name) => cluster.start(name, { ...withReplication(names), copies }))),
        );
        await cluster.pass(5000);
        await cluster.settle(cluster.node(victim).streams.define('s'));
        const stream = await cluster.settle(cluster.node(names.at(at - 1) ?? '').streams.open('s'));
        await cluster.pass(5000);
        await cluster.settle(stream.append('before'));
        cluster.kill(victim, how);
        await cluster.settle(stream.append('after', { id: 'after' }), pauseMsMax);
        const read = async (): Promise<unknown[]> => {
          const values: unknown[] = [];
          for await (const { value } of stream.read({ untilNow: true })) values.push(value);
          return values;
        };
        assert.deepEqual(await cluster.settle(read()), ['before', 'after']);
      }
    });
  }
});
