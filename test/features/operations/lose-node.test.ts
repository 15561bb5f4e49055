import assert from 'node:assert/strict';
import { type LossReport, invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { defineObject } from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const counter = defineObject('counter', {
  slots: 4,
  strict: true,
  copies: 2,
  state: { count: 0 },
  methods: { add: ({ state }) => ++state.count },
});

/** One voter that holds no objects, and two nodes that hold all of them. */
async function prepare(): Promise<{ cluster: SimCluster; lose: (node: string, yes: boolean) => Promise<LossReport> }> {
  const cluster = new SimCluster(1, ['v', 'a', 'b', 'c', 'd']);
  await cluster.settle(cluster.start('v', { registry: { voters: ['v:7700'] } }));
  await startReplicas(cluster, 'a', 'b');
  const target = { node: 'v', timeoutMs: 10_000 };
  return {
    cluster,
    lose: (node, yes) => cluster.settle(invokeOnNode(cluster.node('v').rpc, target, 'lose', { node, yes })),
  };
}

async function startReplicas(cluster: SimCluster, ...names: readonly string[]): Promise<void> {
  const nodes = await cluster.settle(Promise.all(names.map((name) => cluster.start(name, { data: 'data' }))));
  await cluster.settle(Promise.all(nodes.map(({ objects }) => objects.define(counter))));
  await cluster.pass(10_000);
}

describe('a node that is declared lost', () => {
  it('is no longer waited for, and the operator first sees what will be lost', async () => {
    const { cluster, lose } = await prepare();
    const add = (): Promise<number> => cluster.settle(cluster.node('v').objects.get(counter, 'x').add());
    await cluster.settle(cluster.node('a').streams.define('plain'));
    await cluster.settle(cluster.node('v').streams.open('plain'));
    assert.equal(await add(), 1);
    for (const name of ['a', 'b']) cluster.kill(name, 'reset');
    await cluster.pass(30_000);
    await startReplicas(cluster, 'c', 'd');
    assert.deepEqual(await lose('a', false), {
      node: 'a',
      isLost: false,
      givesUp: [
        'the changes of objects of the type counter that only a has',
        'the records of stream plain that only a has',
      ],
      unasked: [],
    });
    await assert.rejects(add(), { code: 'unavailable' });
    assert.equal((await lose('a', true)).isLost, true);
    const { givesUp } = await lose('b', true);
    assert.equal(givesUp.at(-1), '4 slots of objects of the type counter, which have no other replica');
    await cluster.pass(10_000);
    assert.equal(await add(), 1);
    const plain = await cluster.settle(cluster.node('c').streams.define('plain'));
    assert.equal((await cluster.settle(plain.append(1))).sequence, 1);
  });

  it('has a blocked strict stream listed among its losses, even if it was only a follower', async () => {
    const { cluster, lose } = await prepare();
    const stream = await cluster.settle(cluster.node('a').streams.define('strict', { strict: true }));
    await cluster.settle(stream.append(1));
    for (const name of ['a', 'b']) cluster.kill(name, 'reset');
    await cluster.pass(10_000);
    const { givesUp } = await lose('b', false);
    assert.ok(givesUp.includes('the records of stream strict that only b has'), givesUp.join());
    assert.deepEqual((await lose('c', false)).givesUp, []);
  });

  it('must be offline, and counts again when a node with its name rejoins', async () => {
    const { cluster, lose } = await prepare();
    const { registry } = cluster.node('v');
    await assert.rejects(lose('a', true), { code: 'conflict' });
    await assert.rejects(lose('../a', true), { code: 'invalid-options' });
    await lose('c', true);
    assert.deepEqual(await cluster.settle(registry.children('/lost')), ['c']);
    await startReplicas(cluster, 'c');
    assert.deepEqual(await cluster.settle(registry.children('/lost')), []);
  });
});
