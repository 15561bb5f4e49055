import assert from 'node:assert/strict';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('headers that a program changes after an append', () => {
  for (const writer of ['a', 'b']) {
    it(`are stored with their original values when appended from node ${writer}`, async () => {
      const cluster = new SimCluster(1, ['a', 'b']);
      await cluster.startAll({ data: 'data', copies: 1 });
      await cluster.settle(cluster.node('a').streams.define('orders'));
      await cluster.pass(2000);
      const stream = await cluster.settle(cluster.node(writer).streams.open('orders'));
      const headers = { step: '' };
      const appends = ['one', 'two', 'three'].map((step) =>
        stream.append(1, { headers: Object.assign(headers, { step }) }),
      );
      await cluster.settle(Promise.all(appends));
      const read = async (): Promise<unknown[]> => {
        const steps: unknown[] = [];
        for await (const event of stream.read({ untilNow: true })) steps.push(event.headers['step']);
        return steps;
      };
      assert.deepEqual(await cluster.settle(read()), ['one', 'two', 'three']);
    });
  }
});
