import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { replicationOptionOf } from '../../../src/host/replication-factor.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

/** `registry: false` keeps the simulated cluster from naming voters. */
const withoutVoters: NodeOptions = { data: '/data', registry: false };
const alone: NodeOptions = { ...withoutVoters, seeds: [] };
const voters = ['a', 'b', 'c'];

function isRefusal(text: RegExp): (error: unknown) => boolean {
  return (error) => error instanceof ClusterError && error.code === 'invalid-options' && text.test(error.message);
}

describe('the voters and replicas of a node with a data directory', () => {
  it('is its own voter if it is alone, and keeps its registry over a power cut', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a', alone));
    await cluster.settle(node.registry.put('/limit', '10'));
    assert.equal(replicationOptionOf(node), 1);
    cluster.failPower();
    const restarted = await cluster.settle(cluster.start('a', alone));
    assert.equal((await cluster.settle(restarted.registry.get('/limit')))?.value, '10');
  });

  it('gives the streams of three voters three strict replicas', async () => {
    const cluster = new SimCluster(2, voters);
    await cluster.startAll(withReplication(voters));
    const stream = await cluster.settle(cluster.node('a').streams.define('orders'));
    const { copies, strict } = (await cluster.settle(stream.info())).definition;
    assert.deepEqual({ copies, strict }, { copies: 3, strict: true });
  });

  it('refuses to join a node that is its own voter, which keeps running', async () => {
    const cluster = new SimCluster(3, ['a', 'b']);
    const first = await cluster.settle(cluster.start('a', alone));
    await cluster.settle(first.registry.put('/limit', '10'));
    const start = cluster.start('b', { ...withoutVoters, seeds: ['a:7700'] });
    await assert.rejects(cluster.settle(start), isRefusal(/add `registry: \[a:7700, b:7700, HOST:PORT\]`/));
    await cluster.settle(first.registry.put('/limit', '20'));
  });

  it('refuses all of three nodes that name each other and no voters', async () => {
    const cluster = new SimCluster(4, voters);
    const results = await cluster.settle(
      Promise.allSettled(voters.map((name) => cluster.start(name, withoutVoters))),
      400_000,
    );
    assert.ok(results.every((result) => result.status === 'rejected' && isRefusal(/`registry: \[/)(result.reason)));
  });

  it('waits for voters that start later, and has their replicas again while they are down', async () => {
    const cluster = new SimCluster(5, [...voters, 'd']);
    const start = cluster.start('d', withoutVoters);
    await cluster.pass(20_000);
    assert.equal(cluster.node('d').state, 'starting');
    for (const name of voters) await cluster.settle(cluster.start(name, withReplication(voters)));
    assert.equal(replicationOptionOf(await cluster.settle(start)), 3);
    await cluster.settle(cluster.node('d').registry.put('/limit', '10'));
    await cluster.settle(cluster.stop('d'));
    cluster.failPower();
    const restarted = await cluster.settle(cluster.start('d', alone));
    assert.equal(replicationOptionOf(restarted), 3);
    await assert.rejects(cluster.settle(restarted.registry.get('/limit')), ClusterError);
  });

  it('can be stopped while it waits for the voters', async () => {
    const cluster = new SimCluster(6, [...voters, 'd']);
    const start = assert.rejects(cluster.start('d', withoutVoters), { code: 'stopped' });
    await cluster.pass(10_000);
    await cluster.settle(Promise.all([cluster.stop('d'), start]), 10_000);
  });

  it('joins a voter that the options name, with one replica', async () => {
    const cluster = new SimCluster(7, ['a', 'b']);
    await cluster.settle(cluster.start('a', { data: '/data', registry: true }));
    assert.equal(replicationOptionOf(await cluster.settle(cluster.start('b', withoutVoters))), 1);
  });

  it('refuses a second data directory at an external registry, until it has the option copies', async () => {
    const cluster = new SimCluster(10, ['a', 'b']);
    const options = { data: '/data', copies: undefined, registry: new MemoryRegistry(cluster.simulator) };
    assert.equal(replicationOptionOf(await cluster.settle(cluster.start('a', options))), 1);
    await assert.rejects(cluster.settle(cluster.start('b', options)), isRefusal(/Add `copies: 3`/));
    assert.equal(replicationOptionOf(await cluster.settle(cluster.start('b', { ...options, copies: 2 }))), 2);
  });

  it('refuses the last of the named nodes if they ask for replicas and have no voters', async () => {
    const cluster = new SimCluster(11, ['a', 'b']);
    await cluster.settle(cluster.start('a', { ...withoutVoters, copies: 2 }));
    await assert.rejects(cluster.settle(cluster.start('b', { ...withoutVoters, copies: 2 })), isRefusal(/`registry/));
    await cluster.settle(cluster.stop('a'));
    const node = await cluster.settle(cluster.start('a', alone));
    await cluster.settle(node.registry.put('/limit', '10'));
  });

  it('restarts as its own voter beside a node without data that names it', async () => {
    const cluster = new SimCluster(12, ['a', 'b']);
    await cluster.settle((await cluster.settle(cluster.start('a', alone))).registry.put('/limit', '10'));
    const worker = await cluster.settle(cluster.start('b', { registry: { voters: ['a:7700'] } }));
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', { ...withoutVoters, seeds: ['b:7700'] }));
    assert.equal((await cluster.settle(worker.registry.get('/limit')))?.value, '10');
  });

  it('grows from its own voter to three, also at another address', async () => {
    const cluster = new SimCluster(9, voters);
    const first = await cluster.settle(cluster.start('a', { ...alone, port: 7800 }));
    await cluster.settle(first.registry.put('/color', 'red'));
    await cluster.settle(cluster.stop('a'));
    const [node] = await cluster.startAll(withReplication(voters));
    assert.ok(node);
    for (const name of ['b', 'c']) {
      await cluster.settle(invokeOnNode(node.rpc, { node: 'a', timeoutMs: 30_000 }, 'addVoter', name));
    }
    await cluster.settle(cluster.stop('a'));
    assert.equal((await cluster.settle(cluster.node('c').registry.get('/color')))?.value, 'red');
  });

  it('stops the newer of two nodes that were alone when they meet', async () => {
    const cluster = new SimCluster(8, ['a', 'b', 'c']);
    const older = await cluster.settle(cluster.start('a', alone));
    await cluster.pass(5000);
    const newer = await cluster.settle(cluster.start('b', alone));
    await cluster.settle(cluster.start('c', { seeds: ['a:7700', 'b:7700'] }));
    await cluster.until(() => newer.state === 'stopped');
    assert.equal(older.state, 'running');
    await cluster.settle(cluster.node('c').registry.put('/limit', '10'));
  });
});
