import assert from 'node:assert/strict';
import { defineObject } from '../../../src/index.ts';
import { counter, ObjectNodes, upTo } from './object-nodes.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const names = ['a', 'b', 'c'];
const kept = { data: 'data', registry: { voters: names.map((name) => `${name}:7700`) } };
const plain = { ...kept, copies: 1, strict: false } as const;

async function startAll(options: typeof kept) {
  const nodes = new ObjectNodes(counter);
  await nodes.settle(Promise.all(names.map((name) => nodes.cluster.start(name, options))));
  for (const name of names) await nodes.settle(nodes.cluster.node(name).objects.define(counter));
  await nodes.cluster.pass(8000);
  return nodes;
}

describe('objects and shared data on three voters', function copies() {
  this.timeout(120_000);

  it('are strict, unless a type can merge or opts out', async () => {
    const nodes = await startAll(kept);
    const node = nodes.cluster.node('a');
    const types = { merging: { merge: Math.max }, loose: { strict: false }, single: { copies: 1 } } as const;
    for (const [name, own] of Object.entries(types)) {
      await nodes.settle(node.objects.define(defineObject(name, { state: 0, slots: 1, methods: {}, ...own })));
    }
    await nodes.settle(node.shared.counter('n').get());
    const infos = (await placementOf(node)).info();
    assert.deepEqual(Object.fromEntries(infos.map((info) => [info.role, Object.values(info.kept)])), {
      $shared: [3, true, false],
      'object:counter': [3, true, false],
      'object:merging': [3, false, true],
      'object:loose': [3, false, false],
      'object:single': [1, false, false],
    });
  });

  it('are intact after they got replicas and became strict node by node @slow', async () => {
    const nodes = await startAll(plain);
    const { cluster } = nodes;
    const addAll = (): Promise<number[]> =>
      nodes.settle(Promise.all(upTo(30).map((key) => nodes.get('a', `k${key}`).add(1))));
    await addAll();
    await nodes.settle(cluster.node('b').shared.map('prices').set('tea', 3));
    for (const name of names) {
      await nodes.settle(cluster.stop(name));
      await nodes.settle((await nodes.startCaller(name, kept)).objects.define(counter));
      await addAll();
    }
    await cluster.pass(8000);
    const infos = (await placementOf(cluster.node('a'))).info();
    assert.deepEqual(
      infos.map((info) => [info.kept.strict, info.incomplete]),
      [
        [true, 0],
        [true, 0],
      ],
    );
    cluster.kill('b', 'reset');
    await cluster.pass(2000);
    assert.deepEqual(new Set(await addAll()), new Set([5]));
    assert.equal(await nodes.settle(cluster.node('a').shared.map('prices').get('tea')), 3);
  });

  for (const [fault, limitMs] of Object.entries({ stop: 1000, kill: 3000, pause: 10_000, cut: 10_000 })) {
    it(`respond within ${limitMs} ms after a ${fault} of each node, and on all nodes after it ends @slow`, async () => {
      const nodes = await startAll(kept);
      const { cluster } = nodes;
      const { simulator, network } = cluster;
      let count = 0;
      const addAll = async (from: string): Promise<number> => {
        const startedAt = simulator.now();
        const calls = upTo(60).map((key) => nodes.get(from, `k${key}`).add(1, { repeat: true, timeoutMs: 30_000 }));
        count += 1;
        assert.deepEqual(new Set(await nodes.settle(Promise.all(calls))), new Set([count]));
        return simulator.now() - startedAt;
      };
      for (const name of names) {
        const stopped = fault === 'stop' ? cluster.stop(name) : Promise.resolve();
        if (fault === 'kill') cluster.kill(name, 'reset');
        if (fault === 'pause') network.machine(name).loop.stall(12_000, 'timer');
        if (fault === 'cut') network.faults.isolate(name);
        const endMs = simulator.now() + 12_000;
        const waits: number[] = [];
        for (let round = 0; round < 4; round += 1) waits.push(await addAll(name === 'a' ? 'b' : 'a'));
        assert.ok(Math.max(...waits) <= limitMs, `${waits.join()} ms without ${name}`);
        await nodes.settle(stopped);
        await cluster.pass(endMs - simulator.now());
        network.faults.heal();
        if (!cluster.running.includes(name)) {
          await nodes.settle((await nodes.startCaller(name, kept)).objects.define(counter));
        }
        const backMs = await addAll(name);
        assert.ok(backMs <= 15_000, `${backMs} ms on ${name}`);
        await cluster.pass(15_000 - backMs);
      }
    });
  }
});
