import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { FollowerChoice } from '../../../src/state/streams/replication/follower-choice.ts';
import { ReplicaCluster } from './replica-cluster.ts';

describe('the leader of a stream that has all its followers', () => {
  afterEach(() => mock.restoreAll());

  it('checks for replacement followers every five seconds, and immediately when a node stops', async () => {
    const nodes = new ReplicaCluster(['a', 'b', 'c']);
    await nodes.start('a', 'b');
    await nodes.define('a', { copies: 2, strict: true });
    await nodes.start('c');
    await nodes.append('a', 'one');
    const searches = mock.method(FollowerChoice.prototype, 'findNext').mock;
    await nodes.cluster.pass(20_000);
    // One for each tick would be 80.
    assert.ok(searches.callCount() >= 3 && searches.callCount() <= 4, `${searches.callCount()} searches`);
    const stopping = nodes.cluster.stop('b');
    await nodes.cluster.pass(1000);
    assert.ok(nodes.holders().includes('c'));
    await nodes.cluster.settle(stopping);
    nodes.killAll();
  });
});
