import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { readField } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { ReceivedMessage } from '../../../src/features/bridges/api/bridge.ts';
import { type Arrival, SimTarget } from '../../testing/scenarios/bridges/sim-target.ts';
import { startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { hasStoredRole } from '../../../src/state/placement/api/stored-roles.ts';
import { lostNodePath } from '../../../src/state/registry/api/lost-nodes.ts';
import type { KeepOutcome, Sinks } from '../../../src/state/sinks/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const ruleOn = (nodes: string): string => `kind: rule\nname: pass\nnodes: [${nodes}]\nfrom: /in/**\nto: /out\n`;
const bridgeOn = (nodes: string): string =>
  `kind: bridge\nname: up\nnodes: [${nodes}]\nserver: tcp://cloud\nforwards: [/in/**]\n`;

describe('the handling of sinks that change or fail', function () {
  this.timeout(180_000);
  let cluster: SimCluster;
  let arrivals: Arrival[];

  beforeEach(async () => {
    cluster = new SimCluster(1, names);
    arrivals = [];
    await cluster.settle(new SimTarget(cluster, 'cloud', arrivals).listen());
    await start(...names);
  });

  for (const [id, text] of [
    ['rule/pass', ruleOn('a')],
    ['bridge/up', bridgeOn('a')],
  ] as const) {
    it(`forgets the deleted resource ${id}, also while its node is dead @slow`, async () => {
      for (const isDead of [false, true]) {
        await apply(text);
        assert.equal(sinksOf('c').isNeeded('/in/x'), true);
        if (isDead) cluster.kill('a', 'reset');
        await cluster.pass(3000);
        await cluster.settle(cluster.node('b').resources.delete([id]));
        await cluster.pass(2000);
        assert.equal(sinksOf('c').isNeeded('/in/x'), false);
      }
    });
  }

  it('still counts a rule as a sink while it moves to a node that is slow to start it @slow', async () => {
    await apply(ruleOn('a'));
    const outputs: unknown[] = [];
    cluster.node('b').bus.subscribe('/out', ({ value }) => void outputs.push(value));
    const slow = cluster.node('c');
    slow.resources.define('slow', {
      stage: 'settings',
      check: () => undefined,
      start: () => sleep(slow.parts.clock, 4000).then(() => ({ stop: () => undefined })),
    });
    const text = `kind: slow\nname: s\nnodes: [c]\n---\n${ruleOn('c')}`;
    await cluster.settle(slow.resources.apply([{ file: 'f', text }]));
    await cluster.pass(2000);
    assert.equal((await keep('b', 1)).kind, 'kept');
    await cluster.pass(12_000);
    assert.deepEqual(outputs, [1]);
    const { entries } = await cluster.settle(slow.registry.list('/takers/rule'));
    assert.deepEqual(
      entries.map(({ path }) => path),
      ['/takers/rule/pass/c'],
    );
  });

  it('stops waiting for the rule of a node that is declared lost', async () => {
    await startRule('a', '{ name: pass, from: /in/**, to: /out }');
    cluster.kill('a', 'reset');
    await cluster.pass(3000);
    const waiting = sinksOf('b').keep('/in/x', 1);
    await cluster.settle(cluster.node('c').registry.put(lostNodePath('a'), ''));
    assert.equal((await cluster.settle(waiting)).kind, 'kept');
  });

  it('forgets a listed stream that does not exist when it is removed again @slow', async () => {
    const claim = sinksOf('a').claim({ kind: 'stream', name: 'gone', patterns: ['/in/**'] });
    await cluster.settle(claim.known());
    claim.release();
    assert.equal((await keep('b', 1, 300)).kind, 'retry');
    await assert.rejects(cluster.settle(cluster.node('b').streams.remove('gone')), { code: 'not-found' });
    assert.equal((await keep('b', 1, 300)).kind, 'kept');
  });

  it('skips a member of a rule that runs without replication @slow', async () => {
    await cluster.settle(cluster.stop('a'));
    const { copies: _copies, ...plain } = withReplication(names);
    await cluster.settle(cluster.start('a', plain));
    await cluster.pass(3000);
    const outputs: unknown[] = [];
    cluster.node('b').bus.subscribe('/out', ({ value }) => void outputs.push(value));
    for (const name of ['a', 'c']) await startRule(name, '{ name: pass, from: /in/**, placement: spread, to: /out }');
    const values = [1, 2, 3, 4, 5, 6, 7, 8];
    for (const value of values) {
      const keeping = sinksOf('b').keep('/in/x', value, { key: `k${value}`, timeoutMs: 1000 });
      assert.equal((await cluster.settle(keeping)).kind, 'kept');
    }
    await cluster.pass(100);
    assert.deepEqual(outputs, values);
  });

  for (const text of [ruleOn('a'), bridgeOn('a')]) {
    it(`waits for the ${text.split(/\s/)[1]} of a node that restarts to turn replication on @slow`, async () => {
      const { copies: _copies, ...plain } = withReplication(names);
      await cluster.settle(cluster.stop('a'));
      await cluster.settle(cluster.start('a', plain));
      const outputs: unknown[] = [];
      cluster.node('b').bus.subscribe('/out', ({ value }) => void outputs.push(value));
      await apply(text);
      await cluster.pass(2000);
      assert.equal((await keep('b', 1)).kind, 'kept');
      await cluster.pass(2000);
      await cluster.settle(cluster.stop('a'));
      const waiting = sinksOf('b').keep('/in/x', 2);
      await cluster.pass(2000);
      await start('a');
      assert.equal((await cluster.settle(waiting)).kind, 'kept');
      await cluster.pass(5000);
      assert.equal(outputs.length + arrivals.length, 2);
    });
  }

  const alarmOn = (nodes: string): string =>
    `kind: rule\nname: hot\nnodes: [${nodes}]\nfrom: '/in/{id}'\neach: id\nalarm: { raise: value > 5 }\n`;

  it('keeps the state of a rule whose only node is declared lost @slow', async () => {
    await apply(alarmOn('a'));
    assert.equal((await keep('b', 9)).kind, 'kept');
    await cluster.pass(1000);
    cluster.kill('a', 'reset');
    await cluster.settle(cluster.node('c').registry.put(lostNodePath('a'), ''));
    await cluster.pass(5000);
    await apply(alarmOn('b'));
    assert.deepEqual(await changesAfter(1), ['cleared']);
  });

  for (const nodes of ['a', 'a, b, c']) {
    it(`starts a rule on ${nodes} without the state of a deleted one @slow`, async () => {
      await apply(alarmOn(nodes));
      assert.equal((await keep('b', 9)).kind, 'kept');
      await cluster.settle(cluster.node('b').resources.delete(['rule/hot']));
      await cluster.pass(1000);
      await apply(alarmOn(nodes));
      assert.deepEqual(await changesAfter(9), ['raised']);
    });
  }

  it('fires a schedule that runs on one node @slow', async () => {
    const outputs: unknown[] = [];
    cluster.node('b').bus.subscribe('/out', ({ value }) => void outputs.push(value));
    await apply("kind: rule\nname: tick\nnodes: [a]\nat: '* * * * *'\nto: /out\n");
    await cluster.until(() => outputs.length > 0, 70_000);
  });

  const alarm = "{ name: hot, from: '/in/{id}', each: id, alarm: { raise: value > 5 } }";

  it('keeps the replicas of a version while a node still runs it @slow', async () => {
    await startRule('a', alarm);
    assert.equal((await keep('c', 9)).kind, 'kept');
    await startRule('b', '{ name: hot, from: "/in/{id}", to: /out }');
    await cluster.pass(1000);
    assert.equal((await keep('a', 1, 5000)).kind, 'kept');
    assert.equal(hasStoredRole(must(hostOf(cluster.node('c')).storage, 'a folder').state, 'rule/hot'), true);
  });

  for (const fields of ['ack: received', 'ackTimeout: 1s', 'ack: delivered\nackTimeout: 1s']) {
    it(`waits until the output of a bridge step is queued, with ${fields.replace('\n', ', ')} @slow`, async () => {
      await apply(
        `kind: bridge\nname: up\nserver: tcp://cloud\nforwards: [/other/**]\nqueue: { copies: 1 }\n${fields}\n`,
      );
      const { home: leader } = must((await cluster.settle(cluster.node('a').streams.list()))[0], 'the queue');
      const other = leader === 'a' ? 'b' : 'a';
      await startRule(other, '{ name: pass, from: /in/**, bridge: up }');
      cluster.kill(leader, 'reset');
      await cluster.pass(3000);
      assert.equal((await keep(other, 1, 5000)).kind, 'retry');
      await start(leader);
      await cluster.pass(5000);
      assert.equal(arrivals.length, 1);
      assert.equal((await keep(other, 2, 500)).kind, 'kept');
    });
  }

  async function changesAfter(report: number): Promise<readonly unknown[]> {
    const changes: unknown[] = [];
    cluster.node('c').bus.subscribe('/alarm/hot/*', ({ value }) => void changes.push(readField(value, 'change')));
    assert.equal((await keep('c', report)).kind, 'kept');
    await cluster.pass(2000);
    return changes;
  }

  it('rejects a report for which the condition of a bridge throws @slow', async () => {
    await apply(bridgeOn('a').replace('[/in/**]', "[{ from: /in/**, where: 'value.level > 1' }]"));
    assert.deepEqual([(await keep('b', { level: 2 })).kind, (await keep('b', 'text')).kind], ['kept', 'refused']);
  });

  it('retries a `bridge` step while the node of the bridge is dead, and sends once @slow', async () => {
    await apply(bridgeOn('a').replace('/in/**', '/other/**'));
    await startRule('b', '{ name: pass, from: /in/**, steps: [{ bridge: up, retry: { attempts: 3 } }] }');
    cluster.kill('a', 'reset');
    await cluster.pass(3000);
    assert.equal((await keep('c', 1, 5000)).kind, 'retry');
    await start('a');
    await cluster.pass(3000);
    assert.deepEqual(
      arrivals.map(({ text }) => text),
      ['1'],
    );
  });

  it('retries `stream` and `bridge` steps while their targets are full @slow', async () => {
    const { streams } = cluster.node('a');
    await cluster.settle(streams.define('s', { whenFull: 'refuse', retention: { events: 1 } }));
    const fields = { server: 'tcp://nowhere', queue: { messages: 1, whenFull: 'refuse' }, forwards: ['/other/**'] };
    await cluster.settle(Promise.all(names.map((name) => cluster.node(name).bridges.start('up', fields))));
    await startRule('b', '{ name: s, from: /in/s, stream: s }\n---\n{ name: b, from: /in/b, bridge: up }');
    const send = async (topic: string, id: string): Promise<string> =>
      (await cluster.settle(sinksOf('c').keep(topic, id, { id, timeoutMs: 3000 }))).kind;
    for (const topic of ['/in/s', '/in/b']) {
      assert.deepEqual([await send(topic, 'one'), await send(topic, 'two')], ['kept', 'retry'], topic);
    }
    await cluster.settle(streams.update('s', { retention: { events: 10 } }));
    assert.equal(await send('/in/s', 'two'), 'kept');
    assert.equal((await cluster.settle((await cluster.settle(streams.open('s'))).info())).next, 3);
  });

  it('leaves a message on the server of a bridge until a stream has stored it, also when its leader dies @slow', async () => {
    const stream = await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in/**'] }));
    const { home: leader } = await cluster.settle(stream.info());
    const other = must(
      names.find((name) => name !== leader),
      'another node',
    );
    const { bridges, streams } = cluster.node(other);
    const delivers: ((batch: readonly ReceivedMessage[]) => Promise<void>)[] = [];
    const link = {
      send: () => Promise.resolve([]),
      receive: (deliver: (typeof delivers)[number]) => Promise.resolve(void delivers.push(deliver)),
      close: () => Promise.resolve(),
    };
    bridges.defineEnd('own', { configure: () => ({ connect: () => Promise.resolve(link) }) });
    const fields = { server: 'own://cloud', queue: { copies: 1 }, subscription: [{ to: '/in/x', decode: 'json' }] };
    await cluster.settle(bridges.start('down', fields));
    await cluster.until(() => delivers.length > 0);
    cluster.kill(leader, 'silent');
    const payload = new TextEncoder().encode('7');
    await cluster.settle(must(delivers[0], 'a receiver')([{ route: 0, topic: 'cmd', payload }]));
    const read = async (): Promise<unknown[]> => {
      const values = [];
      const opened = await streams.open('s');
      for await (const { value } of opened.read({ untilNow: true, onGap: () => undefined })) values.push(value);
      return values;
    };
    assert.deepEqual(await cluster.settle(read()), [7]);
  });

  async function start(...some: readonly string[]): Promise<void> {
    await cluster.settle(Promise.all(some.map((name) => cluster.start(name, withReplication(names)))));
    await cluster.pass(3000);
  }

  async function apply(text: string): Promise<void> {
    const { resources } = cluster.node('b');
    const { revision } = await cluster.settle(resources.apply([{ file: 'f', text }]));
    await cluster.settle(resources.wait(revision));
  }

  async function startRule(name: string, text: string): Promise<void> {
    const node = cluster.node(name);
    await cluster.settle(startRunner(node, yamlToRules(text, node.parts.clock)));
  }

  function sinksOf(name: string): Sinks {
    return nodeSinksOf(cluster.node(name));
  }

  function keep(name: string, value: unknown, timeoutMs = 20_000): Promise<KeepOutcome> {
    return cluster.settle(sinksOf(name).keep('/in/x', value, { timeoutMs }));
  }
});
