import assert from 'node:assert/strict';
import { ReplicaCluster } from './replica-cluster.ts';

const names = ['a', 'b', 'c'];

describe('publishAt with three replicas', () => {
  for (const fault of ['one node is lost', 'all nodes restart and one is wiped']) {
    it(`publishes each event once and in order although ${fault} @slow`, async () => {
      const nodes = new ReplicaCluster(names, { copies: 3 });
      const { cluster } = nodes;
      await nodes.start(...names);
      await nodes.define('b', { topics: ['/bell'] });
      const { streams, parts } = cluster.node('a');
      const atMs = parts.clock.wallMs() + 6000;
      for (const value of [1, 2, 3]) await cluster.settle(streams.publishAt(atMs, '/bell', value));
      const isRestart = fault !== 'one node is lost';
      cluster.failPower(...(isRestart ? names : ['a']));
      cluster.disk('a').erase();
      if (isRestart) await nodes.start(...names);
      await cluster.pass(20_000);
      assert.deepEqual(
        (await nodes.read('b')).filter((value) => value !== 'gap'),
        [1, 2, 3],
      );
    });
  }
});
