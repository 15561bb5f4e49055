import assert from 'node:assert/strict';
import { ReplicaCluster } from './replica-cluster.ts';

describe('a replica that merges its records into another leader', () => {
  const names = ['a', 'b', 'c'];
  let nodes: ReplicaCluster;
  const cutOff = (name: string): Promise<unknown> => {
    const others = names.filter((other) => other !== name);
    nodes.cluster.network.faults.partition([name], others);
    return nodes.cluster.pass(8000);
  };
  const heal = (): Promise<unknown> => {
    nodes.cluster.network.faults.heal();
    return nodes.cluster.pass(4000);
  };

  beforeEach(() => {
    nodes = new ReplicaCluster(names);
    return nodes.start(...names);
  });
  afterEach(() => nodes.killAll());

  it('does not duplicate records that this leader has written since an earlier merge @slow', async () => {
    await nodes.define('a', { copies: 3, strict: false });
    await nodes.append('a', 'at the start');
    await cutOff('c');
    await nodes.cluster.pass(25_000);
    await nodes.append('c', 'first of c');
    await heal();
    await cutOff('c');
    await nodes.cluster.pass(25_000);
    await nodes.append('c', 'second of c');
    await nodes.use('a', (stream) => stream.append('without an id'));
    await cutOff('a');
    assert.ok((await nodes.read('c')).includes('without an id'));
    await heal();
    assert.deepEqual(await nodes.read('a'), ['at the start', 'first of c', 'without an id', 'second of c']);
  });

  it('loses no records if that leader is strict, has no follower and is replaced @slow', async () => {
    const { faults } = nodes.cluster.network;
    await nodes.define('a', { copies: 3, strict: true });
    // Both halves enter a leader in turn, and the first one does not learn of the second.
    nodes.cluster.kill('a', 'reset');
    await cutOff('c');
    await nodes.cluster.pass(30_000);
    await nodes.start('a');
    await nodes.append('b', 'on two disks');
    faults.partition(['a'], ['b'], ['c']);
    await nodes.cluster.settle(nodes.cluster.node('b').streams.update('jobs', { copies: 1, strict: false }));
    await nodes.cluster.pass(500);
    await nodes.append('b', 'on one disk');
    await cutOff('a');
    await heal();
    await nodes.cluster.pass(15_000);
    assert.deepEqual(await nodes.read('a'), ['on two disks', 'on one disk']);
  });
});
