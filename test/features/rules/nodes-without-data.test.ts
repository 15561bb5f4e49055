import assert from 'node:assert/strict';
import { type StartedRunner, startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import { actionServicesOf } from '../../../src/features/rules/cluster/action-services.ts';
import { pauseRule, resumeRule } from '../../../src/features/rules/node-rules.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';

const http = "http: { url: 'http://erp.test/x' }";
const smallStream = { retention: { events: 1, untilAcknowledged: true }, whenFull: 'refuse' } as const;

describe('a node without data, in a cluster with data', () => {
  let cluster: SimCluster;
  let dataNode: ClusterNode;
  let worker: ClusterNode;

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a', 'w']);
    dataNode = await cluster.settle(cluster.start('a', withReplication(['a'])));
    worker = await cluster.settle(cluster.start('w'));
    actionServicesOf(worker).fetch = async () => ({ status: 503, body: 'no' });
    await cluster.pass(1000);
  });

  it('acknowledges a report only when the stream has the output of its rule', async () => {
    const out = await cluster.settle(dataNode.streams.define('out', smallStream));
    await startRule(worker, 'stream: out');
    assert.equal(await report(1), 'kept');
    assert.equal(await report(2), 'retry');
    await cluster.settle(out.consumer('reader').acknowledge(1));
    await cluster.pass(5000);
    assert.deepEqual(await readValues('out'), [2]);
  });

  for (const [kind, actions] of [
    ['a stateless', `stream: out, ${http}`],
    ['a stateful', 'window: { count: 1 }, aggregate: { total: { sum: value } }, select: total, stream: out'],
  ] as const) {
    it(`loses no output of ${kind} rule that waits for a full stream when it crashes`, async () => {
      const out = await cluster.settle(dataNode.streams.define('out', smallStream));
      await cluster.settle(out.append(0));
      await startRule(worker, actions);
      assert.equal(await report(1), 'kept');
      await cluster.pass(1000);
      cluster.kill('w', 'reset');
      await cluster.settle(out.consumer('reader').acknowledge(1));
      await startRule(await cluster.settle(cluster.start('w2')), actions);
      await cluster.pass(30_000);
      assert.deepEqual(await readValues('out'), [1]);
    });
  }

  it('acknowledges reports while earlier ones wait for a server that is down', async () => {
    await startRule(worker, `stream: out, ${http}`);
    await cluster.settle(dataNode.streams.define('out', {}));
    for (const value of [1, 2]) {
      assert.equal(await report(value), 'kept');
      await cluster.pass(1000);
    }
    assert.deepEqual(await readValues('out'), [1, 2]);
  });

  it('turns the waiting action of a plain event into a dead letter when its rule stops', async () => {
    const started = await startRule(worker, http);
    dataNode.bus.publish('/in', 1);
    await cluster.pass(1000);
    await cluster.settle(started.stop());
    assert.partialDeepStrictEqual(await readValues('rule.r.dead'), [{ action: 'http', event: { value: 1 } }]);
  });

  it('discards the backlog of a rule that it does not run', async () => {
    const outputs: unknown[] = [];
    dataNode.bus.subscribe('/out', ({ value }) => void outputs.push(value));
    await startRule(dataNode, 'to: /out');
    await cluster.settle(pauseRule(worker, 'r'));
    assert.equal(await report(1), 'kept');
    await cluster.settle(resumeRule(worker, 'r', { discard: true }));
    assert.equal(await report(2), 'kept');
    await cluster.until(() => outputs.includes(2));
    assert.deepEqual(outputs, [2]);
  });

  async function startRule(node: ClusterNode, actions: string): Promise<StartedRunner> {
    const rules = yamlToRules(`{ name: r, from: /in, ${actions} }`, node.parts.clock);
    const started = await cluster.settle(startRunner(node, rules));
    await cluster.pass(3000);
    return started;
  }

  async function report(value: number): Promise<string> {
    return (await cluster.settle(nodeSinksOf(dataNode).keep('/in', value))).kind;
  }

  async function readValues(name: string): Promise<readonly unknown[]> {
    const stream = await cluster.settle(dataNode.streams.open(name));
    return cluster.settle(Array.fromAsync(stream.read({ untilNow: true }), ({ value }) => value));
  }
});

describe('the pending action of a rule that only a node without data runs', () => {
  for (const voters of [['a'], ['a', 'b', 'c']]) {
    for (const first of ['data nodes', 'rule'] as const) {
      it(`survives a crash, with ${voters.length} data nodes and the ${first} started first`, async () => {
        const cluster = new SimCluster(1, ['w1', ...voters]);
        const requests: string[] = [];
        const startWorker = async (name: string, status: number): Promise<void> => {
          const worker = await cluster.settle(cluster.start(name));
          actionServicesOf(worker).fetch = async () => (requests.push(name), { status, body: '' });
          await cluster.settle(startRunner(worker, yamlToRules(`{ name: r, from: /in, ${http} }`, worker.parts.clock)));
        };
        if (first === 'rule') await startWorker('w1', 503);
        await cluster.settle(Promise.all(voters.map((name) => cluster.start(name, withReplication(voters)))));
        if (first === 'data nodes') await startWorker('w1', 503);
        else await cluster.pass(3000);
        assert.equal((await cluster.settle(nodeSinksOf(cluster.node('a')).keep('/in', 1))).kind, 'kept');
        cluster.kill('w1', 'reset');
        await startWorker('w2', 200);
        await cluster.pass(60_000);
        assert.equal(requests.filter((name) => name === 'w2').length, 1);
      });
    }
  }
});
