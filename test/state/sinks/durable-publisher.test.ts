import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { readField } from '../../../src/base/errors.ts';
import { nodeRunners, type StartedRunner, startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import type { KeepOptions } from '../../../src/state/sinks/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { reportsScenario } from '../../testing/scenarios/sinks/reports-scenario.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const passOn = '{ name: pass, from: /in/**, to: /out }';

describe('state/sinks', () => {
  let cluster: SimCluster;

  beforeEach(async () => {
    cluster = new SimCluster(1, names);
    await start(...names);
  });

  it('stores a report once, whichever node receives the duplicate, and shows other subscribers no extra header', async () => {
    await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in/**'] }));
    const headers: unknown[] = [];
    await cluster.settle(
      cluster
        .node('a')
        .bus.subscribe('/in/x', (event) => headers.push(event.headers))
        .ready({ scope: 'cluster' }),
    );
    for (const name of names) assert.equal(await keep(name, 1, { id: 'one' }), 'kept');
    assert.equal(await keep('b', 2), 'kept');
    cluster.node('b').bus.publish('/in/x', 3);
    await cluster.pass(500);
    assert.deepEqual(await read('s'), [1, 2, 3]);
    assert.deepEqual(headers, [{}, {}, {}, {}, {}]);
  });

  it('permanently rejects invalid data and what a handler throws for, but not what a full queue drops @slow', async () => {
    await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in/**'] }));
    assert.equal(await keep('b', { no: () => 'data' }), 'refused');
    const { bus } = cluster.node('c');
    const throwing = bus.subscribe('/in/x', () => assert.fail('never'));
    await cluster.settle(throwing.ready({ scope: 'cluster' }));
    assert.deepEqual([await keep('b', 1, { level: 'handled' }), await keep('b', 1)], ['refused', 'kept']);
    throwing.stop();
    const full = { concurrencyMax: 1, queueMax: 1, overflow: 'error' } as const;
    await cluster.settle(bus.subscribe('/in/x', () => new Promise(() => undefined), full).ready({ scope: 'cluster' }));
    assert.deepEqual([await keep('b', 1), await keep('b', 2)], ['kept', 'kept']);
    assert.equal(await keep('b', 3, { level: 'handled' }), 'retry');
  });

  it('counts a report once in a stateful rule, also after any node dies @slow', async () => {
    const rule = '{ name: n, from: /in/**, window: { count: 3 }, aggregate: { total: { sum: value } }, to: /out }';
    await cluster.settle(cluster.node('b').streams.define('s', { topics: ['/out'] }));
    await cluster.settle(Promise.all(names.map((name) => startRule(name, rule))));
    assert.equal(await keep('a', 1, { id: 'one' }), 'kept');
    for (const [dead, alive] of ['ab', 'bc', 'ca']) {
      cluster.kill(must(dead, 'a node'), 'reset');
      assert.equal(await keep(must(alive, 'a node'), 1, { id: 'one' }), 'kept');
      await start(must(dead, 'a node'));
      await cluster.settle(startRule(must(dead, 'a node'), rule));
      await cluster.pass(5000);
    }
    assert.deepEqual([await keep('b', 10), await keep('c', 100)], ['kept', 'kept']);
    await cluster.pass(1000);
    assert.deepEqual(
      (await read('s')).map((value) => readField(value, 'total')),
      [111],
    );
  });

  it('times out a report after 20 s without its sink @slow', async () => {
    await claimWithoutBacklog('a');
    cluster.kill('a', 'reset');
    const startMs = cluster.simulator.now();
    assert.equal(await keep('b', 1), 'retry');
    assert.equal(Math.round((cluster.simulator.now() - startMs) / 1000), 20);
  });

  it('waits for the rule of a dead node and reports it, until that node has run for a minute without it @slow', async () => {
    await claimWithoutBacklog('a');
    cluster.kill('a', 'reset');
    assert.equal(await keep('b', 1), 'retry');
    const concerns = (): unknown[] =>
      healthOf(cluster.node('b'))
        .listRaisedWarnings()
        .filter(({ subject }) => subject === 'rule pass');
    assert.equal(concerns().length, 1);
    assert.match(concernOf('b', 'rule pass'), /it is away Start its node.*registry delete/);
    await start('a');
    assert.doesNotMatch(concernOf('b', 'rule pass'), /away|delete/);
    assert.equal(await keep('b', 1, { timeoutMs: 1000 }), 'retry');
    await cluster.pass(62_000);
    assert.equal(await keep('b', 1), 'kept');
    assert.deepEqual(concerns(), []);
  });

  it('does not advise removing a stream that waits for one of its replicas @slow', async () => {
    await cluster.settle(cluster.node('b').streams.define('s', { topics: ['/in/**'] }));
    cluster.kill('c', 'reset');
    assert.equal(await keep('a', 1), 'kept');
    cluster.failPower('a', 'b');
    await start('a', 'c');
    for (const name of ['a', 'c']) {
      assert.equal(await keep(name, 2), 'retry');
      const advice = healthOf(cluster.node(name))
        .listRaisedWarnings()
        .map(({ remedy }) => remedy);
      assert.match(advice.join(), /Start.* \(?b\b/);
      assert.doesNotMatch(advice.join(), /remove|delete|lose a|"home":"c"/);
    }
  });

  for (const [subject, node] of [
    ['stream s', 'a'],
    ['stream s', 'b'],
    ['rule n', 'b'],
  ] as const) {
    it(`warns on ${node} that ${subject} is slow while disks hang, until a report succeeds @slow`, async () => {
      const rule = '{ name: n, from: /in/**, window: { count: 3 }, aggregate: { total: { sum: value } }, to: /out }';
      await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in/**'] }));
      await cluster.settle(Promise.all(names.map((name) => startRule(name, rule))));
      assert.equal(await keep(node, 1), 'kept');
      for (const name of names) cluster.disk(name).faults.delayMaxMs = 40_000;
      assert.equal(await keep(node, 2, { timeoutMs: 30_000 }), 'retry');
      assert.match(concernOf(node, subject), /disk.*load.*registry/);
      assert.doesNotMatch(concernOf(node, subject), /away|Start|remove|delete/);
      for (const name of names) cluster.disk(name).faults.delayMaxMs = 2;
      await cluster.pass(45_000);
      assert.equal(await keep(node, 3), 'kept');
      assert.equal(concernOf(node, subject), '');
    });
  }

  it('does not wait for a paused rule, a stopped rule or a removed stream @slow', async () => {
    const started = await cluster.settle(startRule('a', passOn));
    started.runner.pause('pass', true);
    assert.equal(await keep('b', 1), 'kept');
    assert.equal(started.runner.stats()[0]?.counters.in, 0);
    await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in/**'] }));
    await cluster.settle(started.stop('ended'));
    await cluster.settle(cluster.node('c').streams.remove('s'));
    assert.equal(await keep('b', 1), 'kept');
    assert.equal(nodeSinksOf(cluster.node('b')).isNeeded('/in/x'), false);
  });

  it('continues despite a full queue that drops its oldest messages, and waits for a stream that refuses @slow', async () => {
    const fields = { server: 'tcp://nowhere', queue: { messages: 2, whenFull: 'drop-oldest' }, forwards: ['/in/**'] };
    await cluster.settle(Promise.all(names.map((name) => cluster.node(name).bridges.start('up', fields))));
    for (let value = 0; value < 6; value += 1) assert.equal(await keep('b', value), 'kept');
    const { streams } = cluster.node('a');
    const [queue] = await cluster.settle(streams.list());
    assert.deepEqual([queue?.definition.copies, queue?.definition.strict], [3, true]);
    await cluster.settle(streams.define('s', { topics: ['/in/**'], whenFull: 'refuse', retention: { events: 1 } }));
    assert.deepEqual([await keep('b', 1), await keep('b', 2, { timeoutMs: 1000 })], ['kept', 'retry']);
  });

  it('acknowledges nothing on a node that is cut off while a stream is defined, or that starts alone @slow', async () => {
    cluster.network.faults.isolate('c');
    await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in/**'] }));
    assert.equal(await keep('c', 1), 'retry');
    for (const name of names) cluster.kill(name, 'reset');
    await start('a');
    assert.equal(await keep('a', 1), 'retry');
  });

  it('requests a retry of a report that missed a stream which was defined while its node was cut off @slow', async () => {
    cluster.network.faults.isolate('c');
    await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in/**'] }));
    const durablePublisher = nodeSinksOf(cluster.node('c'));
    const outcomes = Promise.all([durablePublisher.keep('/in/x', 1), durablePublisher.keep('/other', 1)]);
    cluster.network.faults.heal();
    const [missed, other] = await cluster.settle(outcomes);
    assert.match(missed.kind === 'retry' ? missed.error.message : missed.kind, /stream s has begun/);
    assert.equal(other.kind, 'kept');
  });

  async function start(...some: readonly string[]): Promise<void> {
    await cluster.settle(Promise.all(some.map((name) => cluster.start(name, withReplication(names)))));
    await cluster.pass(3000);
  }

  async function startRule(name: string, text: string): Promise<StartedRunner> {
    const node = cluster.node(name);
    const ruleCluster = { ...(await nodeRunners(node).host.cluster()), slots: 4 };
    return startRunner(node, yamlToRules(text, node.parts.clock), {}, { cluster: async () => ruleCluster });
  }

  /** As the rule of a tenant, or of an earlier release. */
  function claimWithoutBacklog(name: string): Promise<void> {
    const sinks = nodeSinksOf(cluster.node(name));
    return cluster.settle(
      sinks.claim({ kind: 'rule', name: 'pass', patterns: ['/in/**'], group: 'rule/pass' }).known(),
    );
  }

  async function keep(name: string, value: unknown, options?: KeepOptions): Promise<string> {
    return (await cluster.settle(nodeSinksOf(cluster.node(name)).keep('/in/x', value, options))).kind;
  }

  function concernOf(name: string, subject: string): string {
    const concerns = healthOf(cluster.node(name)).listRaisedWarnings();
    const found = concerns.find((one) => one.kind === 'stopped' && one.subject === subject);
    return found === undefined ? '' : `${found.message} ${found.remedy}`;
  }

  function read(stream: string): Promise<unknown[]> {
    const collect = async (): Promise<unknown[]> => {
      const values = [];
      const opened = await cluster.node('b').streams.open(stream);
      for await (const { value } of opened.read({ untilNow: true, onGap: () => undefined })) values.push(value);
      return values;
    };
    return cluster.settle(collect());
  }
});

describe('the scenario `reports`', () => {
  it('loses no acknowledged report and no alarm across a kill, a pause and a partition @slow', async () => {
    assert.deepEqual((await reportsScenario.run(5)).faults, []);
  });
});
