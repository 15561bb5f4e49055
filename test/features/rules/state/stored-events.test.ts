import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { nodeRunners, startRunner } from '../../../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import type { KeepOutcome } from '../../../../src/state/sinks/api.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];

describe('a stateless rule with replication', function () {
  this.timeout(180_000);
  let cluster: SimCluster;

  beforeEach(async () => {
    cluster = new SimCluster(1, names);
    await start(...names);
  });

  it('runs the steps after a delay although their node dies after the acknowledgement @slow', async () => {
    const text =
      "{ name: pass, from: '/in/{id}', each: id, steps: [{ delay: 5s }, { to: /out, select: '[key, value]' }] }";
    for (const name of names) await startRule(name, text);
    await cluster.pass(3000);
    assert.equal((await keep('b', 1)).kind, 'kept');
    const first = must(cluster.node('b').bus.explain('/in/x').groups[0]?.winner, 'the node of the rule');
    const outputs: unknown[] = [];
    cluster.node(first === 'c' ? 'b' : 'c').bus.subscribe('/out', ({ value }) => void outputs.push(value));
    cluster.kill(first, 'reset');
    await cluster.pass(12_000);
    assert.deepEqual(outputs, [['x', 1]]);
  });

  it('runs delayed steps after all nodes were killed, also on a single node @slow', async () => {
    const text = '{ name: pass, from: /in/**, steps: [{ delay: 5s }, { to: /out }] }';
    await startRule('a', text);
    assert.equal((await keep('b', 1)).kind, 'kept');
    cluster.failPower();
    await start(...names);
    const outputs: unknown[] = [];
    cluster.node('b').bus.subscribe('/out', ({ value }) => void outputs.push(value));
    await startRule('a', text);
    await cluster.pass(12_000);
    assert.deepEqual(outputs, [1]);
  });

  it('runs the steps once, in order and on the node that placement selects, and then stores nothing @slow', async () => {
    const text = '{ name: pass, from: /in/**, steps: [{ delay: 1s }, { to: /out }] }';
    const runners = [];
    for (const name of names) runners.push(await startRule(name, text));
    await cluster.pass(5000);
    const first = cluster.node('b').bus.explain('/in/x').groups[0]?.winner;
    const outputs: unknown[] = [];
    cluster.node('b').bus.subscribe('/out', ({ value, source }) => void outputs.push([value, source]));
    for (const value of [1, 2, 3]) assert.equal((await keep('b', value)).kind, 'kept');
    await cluster.pass(3000);
    assert.deepEqual(
      outputs,
      [1, 2, 3].map((value) => [value, first]),
    );
    const stats = runners.flatMap(({ runner }) => runner.stats());
    const busy = stats.filter(({ counters }) => counters.in > 0);
    assert.deepEqual(
      busy.map(({ counters, state }) => [counters.in, counters.matched, counters.out, state?.pending]),
      [[3, 3, 3, 0]],
    );
  });

  for (const next of ['a', 'b']) {
    it(`runs the steps on ${next} although the only node of the rule has lost its disk @slow`, async () => {
      const text = '{ name: pass, from: /in/**, steps: [{ delay: 5s }, { to: /out }] }';
      await startRule('a', text);
      assert.equal((await keep('b', 1)).kind, 'kept');
      cluster.kill('a', 'reset');
      cluster.disk('a').erase();
      const outputs: unknown[] = [];
      cluster.node('c').bus.subscribe('/out', ({ value }) => void outputs.push(value));
      await cluster.pass(8000);
      if (next === 'a') await start('a');
      await startRule(next, text);
      await cluster.pass(12_000);
      assert.deepEqual(outputs, [1]);
    });
  }

  async function start(...some: readonly string[]): Promise<void> {
    await cluster.settle(Promise.all(some.map((name) => cluster.start(name, withReplication(names)))));
    await cluster.pass(3000);
  }

  async function startRule(name: string, text: string): ReturnType<typeof startRunner> {
    const node = cluster.node(name);
    const ruleCluster = { ...(await cluster.settle(nodeRunners(node).host.cluster())), slots: 16 };
    return cluster.settle(
      startRunner(node, yamlToRules(text, node.parts.clock), {}, { cluster: async () => ruleCluster }),
    );
  }

  function keep(name: string, value: unknown): Promise<KeepOutcome> {
    return cluster.settle(nodeSinksOf(cluster.node(name)).keep('/in/x', value));
  }
});
