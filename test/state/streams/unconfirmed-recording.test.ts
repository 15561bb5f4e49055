import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { streams } from '../../../src/state/streams/feature.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { ReplicaCluster } from './replica-cluster.ts';

describe('a leader that is replaced while a recorded event awaits replication', () => {
  it('warns, reports a gap, fails the publisher, and logs no handler error', async () => {
    const lines: string[] = [];
    const note = (message: string): void => void lines.push(message);
    const nodes = new ReplicaCluster(['a', 'b', 'c'], { logger: { ...silentLogger, warn: note, error: note } });
    const { cluster } = nodes;
    await nodes.start('a', 'b', 'c');
    await nodes.define('a', { copies: 3, strict: true, topics: ['/jobs/*'] });
    await nodes.append('a', 'one');
    for (const other of ['b', 'c']) {
      cluster.network.faults.cut('a', other);
      cluster.network.faults.cut(other, 'a');
    }
    const publishing = cluster.node('a').bus.publishConfirmed('/jobs/1', 'two', { timeout: '5s' }).catch(recoverReport);
    await nodes.append('b', 'three');
    await cluster.pass(12_000);
    cluster.network.faults.heal();
    await cluster.pass(15_000);
    assert.equal((await publishing).missing[0]?.node, 'a');
    assert.deepEqual((await nodes.read('b')).map(String).toSorted(), ['gap', 'one', 'three']);
    assert.ok(lines.some((line) => line.startsWith('a stream may miss events')));
    assert.deepEqual(
      lines.filter((line) => line.includes('handler')),
      [],
    );
    nodes.killAll();
  });
});

describe('a node that takes over a strict stream while no other node can confirm its records', () => {
  for (const restarts of [true, false]) {
    it(`leaves one gap for the outage if it ${restarts ? 'restarts too' : 'keeps running'}`, async () => {
      const nodes = new ReplicaCluster(['a', 'b', 'c']);
      const { cluster } = nodes;
      await nodes.start('a', 'b', 'c');
      await nodes.define('a', { copies: 3, strict: true, topics: ['/jobs/*'] });
      const { sequence } = await nodes.append('a', 'one');
      for (const name of ['a', 'b']) cluster.kill(name, 'reset');
      await cluster.pass(60_000);
      // The history marks its results as incomplete from `failingSinceMs` until the gap record is in the log.
      const local = must(hostOf(cluster.node('c')).find(streams)?.streams.local, 'local streams');
      const { next, failingSinceMs } = await cluster.settle(local.sourceInfo('jobs'));
      assert.ok(failingSinceMs !== undefined && next !== undefined && next <= sequence + 1);
      if (restarts) await nodes.stop('c');
      await nodes.start('a', 'b', ...(restarts ? ['c'] : []));
      const gapSequences: number[] = [];
      await nodes.use('c', async (stream) => {
        for await (const { value } of stream.read({ untilNow: true, onGap: ({ from }) => gapSequences.push(from) })) {
          assert.equal(value, 'one');
        }
      });
      assert.deepEqual(gapSequences, [sequence + 1]);
      nodes.killAll();
    });
  }
});

describe('a confirmed event that a stream cannot store', () => {
  for (const name of ['leader', 'other']) {
    it(`fails with the error of the codec on the ${name} node, also beside a group`, async () => {
      const cluster = new SimCluster(1, ['leader', 'other']);
      const leader = await cluster.settle(cluster.start('leader', { data: 'data', registry: true }));
      const { bus } = name === 'leader' ? leader : await cluster.settle(cluster.start(name));
      await cluster.settle(leader.streams.define('readings', { topics: ['/t'] }));
      await cluster.pass(500);
      const refusal = { code: 'invalid-value', message: /cache/ };
      const publish = () => cluster.settle(bus.publishConfirmed('/t', { cache: new WeakMap() }));
      await assert.rejects(publish(), refusal);
      bus.subscribe('/t', () => undefined, { group: { name: 'all', strategy: 'random' }, priority: 1 });
      await assert.rejects(publish(), { ...refusal, ran: true });
    });
  }
});
