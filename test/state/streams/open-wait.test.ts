import assert from 'node:assert/strict';
import type { Streams } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('streams.open with wait', () => {
  let sim: SimCluster;
  let streams: Streams;

  beforeEach(async () => {
    sim = new SimCluster(1, ['billing', 'ledger']);
    ({ streams } = await sim.settle(sim.start('billing')));
  });

  for (const [kind, definition] of Object.entries({ stream: {}, 'partitioned stream': { partitions: 4 } })) {
    it(`resolves as soon as a later node defines the ${kind}`, async () => {
      const appending = streams
        .open('orders', { wait: '5m' })
        .then((orders) => orders.append(1, { topic: '/order/1' }));
      await sim.pass(30_000);
      const ledger = await sim.settle(sim.start('ledger', { data: '/data' }));
      await sim.settle(ledger.streams.define('orders', definition));
      await assert.doesNotReject(sim.settle(appending, 1000));
    });
  }

  it('rejects with not-found when the wait times out', async () => {
    const startMs = sim.simulator.now();
    await assert.rejects(sim.settle(streams.open('orders', { waitMs: 20_000 })), {
      code: 'not-found',
      message: /orders within the wait of 20000 ms/,
    });
    assert.equal(Math.round((sim.simulator.now() - startMs) / 1000), 20);
  });

  it('is aborted by its signal, and when the node stops', async () => {
    const abort = new AbortController();
    const cancelled = assert.rejects(streams.open('orders', { wait: '1h', signal: abort.signal }), {
      code: 'cancelled',
    });
    const stopped = assert.rejects(streams.open('orders', { wait: '1h' }), { code: 'stopped' });
    await sim.pass(1000);
    abort.abort();
    await sim.settle(cancelled);
    await sim.settle(Promise.all([sim.stop('billing'), stopped]));
  });

  it('rejects a negative duration', async () => {
    await assert.rejects(sim.settle(streams.open('orders', { waitMs: -1 })), { code: 'invalid-options' });
  });
});
