import assert from 'node:assert/strict';
import { ReplicaCluster } from './replica-cluster.ts';

describe('publishAt with one replica', () => {
  it('keeps an event until its stream has it, also through a crash', async () => {
    const nodes = new ReplicaCluster(['a', 'b']);
    await nodes.start('a', 'b');
    await nodes.define('b', { topics: ['/bell'] });
    await nodes.stop('b');
    await nodes.cluster.settle(nodes.cluster.node('a').streams.publishAt(0, '/bell', 1));
    await nodes.cluster.pass(3000);
    nodes.cluster.failPower('a');
    await nodes.start('a', 'b');
    await nodes.cluster.pass(10_000);
    assert.deepEqual(await nodes.read('b'), ['gap', 1]);
  });

  it('stores the events that became due while a lone node was down, even if their times are equal', async () => {
    const nodes = new ReplicaCluster(['a'], { registry: true });
    await nodes.start('a');
    await nodes.define('a', { topics: ['/bell'] });
    const atMs = nodes.cluster.simulator.wallMs() + 2000;
    for (const value of [1, 2]) {
      await nodes.cluster.settle(nodes.cluster.node('a').streams.publishAt(atMs, '/bell', value));
      for (let count = 0; count < 2; count += 1) {
        await nodes.stop('a');
        await nodes.cluster.pass(3000);
        await nodes.start('a');
        await nodes.cluster.pass(3000);
      }
    }
    assert.deepEqual(
      (await nodes.read('a')).filter((value) => value !== 'gap'),
      [1, 2],
    );
  });
});
