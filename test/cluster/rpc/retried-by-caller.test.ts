import assert from 'node:assert/strict';
import { retriedByCaller } from '../../../src/cluster/rpc/machine/retry-policy.ts';
import { isFailover, isOverload } from '../../../src/base/failures.ts';
import { call, ClusterError, defineService, stream } from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('a call whose caller retries', () => {
  it('is retried automatically only for errors that the caller does not retry itself', async () => {
    const methods = { ask: call({ idempotent: true }), read: stream<undefined, number>({ idempotent: true }) };
    const service = defineService('away', { version: '1.0.0', methods });
    const cluster = new SimCluster(1, ['one']);
    const { rpc } = await cluster.settle(cluster.start('one'));
    let attempts = 0;
    const refuse = (): never => {
      attempts += 1;
      throw new ClusterError('unavailable', 'not the leader');
    };
    rpc.register(service, { ask: refuse, read: refuse });
    const count = async (work: () => Promise<unknown>): Promise<number> => {
      attempts = 0;
      await cluster.settle(assert.rejects(work, { code: 'unavailable' }));
      return attempts;
    };
    for (const isRetried of [isFailover, isOverload]) {
      const options = { [retriedByCaller]: isRetried };
      const expected = isRetried === isFailover ? 1 : 4;
      assert.equal(await count(() => rpc.client(service).ask(undefined, options)), expected);
      assert.equal(await count(() => rpc.invoke('away', 'ask', undefined, options)), expected);
      const items = rpc.invokeStream('away', 'read', undefined, options);
      assert.equal(await count(() => items[Symbol.asyncIterator]().next()), expected);
    }
  });
});
