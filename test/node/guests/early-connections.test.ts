import assert from 'node:assert/strict';
import { EarlyConnections } from '../../../src/node/guests/early-connections.ts';
import type { Connection } from '../../../src/io/transport/connections.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('connections that arrive during the start', () => {
  it('are passed on once, in order', () => {
    const early = new EarlyConnections();
    const [first, second] = [caller(), caller()];
    early.hold(first);
    early.hold(second);
    const seen: Connection[] = [];
    early.release((connection) => seen.push(connection));
    early.release((connection) => seen.push(connection));
    assert.deepEqual(seen, [first, second]);
  });

  it('are closed when a start fails, and when too many wait', () => {
    const early = new EarlyConnections();
    const callers = Array.from({ length: 65 }, caller);
    for (const one of callers) early.hold(one);
    assert.deepEqual(
      callers.map((one) => one.destroyed),
      [...Array.from({ length: 64 }, () => false), true],
    );
    early.destroy();
    assert.ok(callers.every((one) => one.destroyed));
  });

  it('give a new node its links within a few round trips', async () => {
    for (const seed of [1, 2, 3]) {
      const cluster = new SimCluster(seed, ['n1', 'n2', 'n3']);
      for (const name of ['n1', 'n2']) await cluster.settle(cluster.start(name, { joinTimeoutMs: 500 }), 20_000);
      const { clock } = cluster.network.machine('n3');
      const startedAt = clock.now();
      await cluster.settle(cluster.start('n3'), 20_000);
      // Delays are a millisecond; a refused dial would come again after 50 at the earliest.
      assert.ok(clock.now() - startedAt < 40, `seed ${seed}: ${clock.now() - startedAt} ms`);
    }
  });
});

function caller(): Connection & { destroyed: boolean } {
  const one = {
    destroyed: false,
    remote: '',
    certificate: undefined,
    bufferedBytes: 0,
    write: () => undefined,
    listen: () => undefined,
    pause: () => undefined,
    resume: () => undefined,
    end: () => undefined,
    destroy: () => {
      one.destroyed = true;
    },
  };
  return one;
}
