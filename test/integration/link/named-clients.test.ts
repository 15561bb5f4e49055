import assert from 'node:assert/strict';
import { call, connectRsocket, createNode, defineService } from '../../../src/index.ts';

const clock = defineService('clock', { version: '1.0.0', methods: { wait: call<void, string>() } });

describe('RSocket clients to which `authenticate` gives one name', () => {
  it('are served side by side, under that name', async () => {
    const node = createNode({ port: 0, seeds: [], logger: false, authenticate: async () => 'a local program' });
    await node.start();
    try {
      const [first, second] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const arrivals = [first, second];
      node.rpc.register(clock, {
        async wait(_input, { caller, headers }) {
          arrivals.shift()?.resolve();
          await second.promise;
          return `${caller}, ${headers['scalebus-user']}`;
        },
      });
      const one = await connectRsocket({ address: node.address });
      const running = one.client(clock).wait();
      await first.promise;
      const other = await connectRsocket({ address: node.address });
      const results = await Promise.all([running, other.client(clock).wait()]);
      assert.deepEqual(
        new Set([...results, await one.client(clock).wait()]),
        new Set(['a local program, a local program']),
      );
      await Promise.all([one.stop(), other.stop()]);
    } finally {
      await node.stop();
    }
  });
});
