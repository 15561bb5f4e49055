import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { healthOf } from '../../../src/host/node-health.ts';
import { StreamReplica } from '../../../src/state/streams/replication/stream-replica.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const names = ['a', 'b', 'c', 'd', 'e'];
let nodes: ReplicaCluster;

/** The replicas are a, b and c, and the cluster grows after they are listed. */
async function beginAndGrow(): Promise<void> {
  await begin('a', 'b', 'c');
  await nodes.start('d', 'e');
  await nodes.cluster.pass(10_000);
}

async function begin(...first: readonly string[]): Promise<void> {
  nodes = new ReplicaCluster(names);
  await nodes.start(...first);
  await nodes.define('a', { copies: 3, strict: true });
  await nodes.append('a', 'one');
}

describe('the three replicas of a strict stream in a cluster of five', () => {
  afterEach(() => nodes.killAll());

  for (const hasGrown of [false, true]) {
    it(`wait for the third one when two were restored${hasGrown ? ', after the cluster has grown @slow' : ''}`, async () => {
      await (hasGrown ? beginAndGrow() : begin(...names));
      const { copy = '', copyNodes = [] } = await nodes.info('a');
      const backups = copyNodes.map((name) => [name, nodes.cluster.disk(name).backUp()] as const);
      await nodes.append('a', 'two');
      nodes.killAll();
      for (const [name, backup] of backups) nodes.cluster.disk(name).restore(backup);
      nodes.options = { seeds: [`${copy}:7700`] };
      await nodes.start(...copyNodes);
      await nodes.cluster.pass(11_000);
      const concerns = healthOf(nodes.cluster.node(copy)).listRaisedWarnings();
      await nodes.start('a');
      await nodes.append(copy, 'three');
      assert.deepEqual(await nodes.read(copy), ['one', 'two', 'three']);
      assert.match(concerns[0]?.message ?? '', /node a may have records/);
    });
  }

  it('keep waiting for a third replica that is stopping because its disk failed @slow', async () => {
    await begin(...names);
    const { copy = '', copyNodes = [] } = await nodes.info('a');
    nodes.killAll();
    // The replica of a ends, and the others do not know yet that its node stops.
    const look = mock.method(StreamReplica.prototype, 'checkRole', function (this: StreamReplica) {
      return this.stop();
    });
    await nodes.start('a');
    await nodes.cluster.pass(2000);
    look.mock.restore();
    await nodes.start(...copyNodes);
    await nodes.cluster.pass(11_000);
    assert.match(healthOf(nodes.cluster.node(copy)).listRaisedWarnings()[0]?.message ?? '', /node a may have records/);
  });

  it('do not wait for the third one if the second never stopped @slow', async () => {
    await beginAndGrow();
    // So only the node that has restarted can take over.
    nodes.registry.cutOff('b');
    for (const name of ['a', 'c']) nodes.cluster.kill(name, 'reset');
    await nodes.start('a');
    assert.equal((await nodes.append('a', 'two')).sequence, 2);
  });

  it('do not wait for a third one whose disk is full @slow', async () => {
    await beginAndGrow();
    nodes.killAll();
    nodes.cluster.disk('a').faults.totalBytes = 1;
    for (const name of ['a', 'b', 'c']) await nodes.start(name);
    assert.equal((await nodes.append('b', 'two')).sequence, 2);
  });

  it('recover when the third one is declared lost, even alongside a stale replica of equal length @slow', async () => {
    await beginAndGrow();
    for (const name of ['b', 'e']) nodes.cluster.kill(name, 'reset');
    await nodes.cluster.pass(3000);
    assert.deepEqual((await nodes.info('a')).copyNodes, ['c', 'd']);
    nodes.killAll();
    await nodes.start('b', 'c', 'd');
    await nodes.cluster.settle(nodes.cluster.node('c').registry.put('/lost/a', ''));
    assert.equal((await nodes.append('c', 'two')).sequence, 2);
  });
});
