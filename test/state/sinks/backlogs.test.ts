import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { ClusterError, readField } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { type Arrival, SimTarget } from '../../testing/scenarios/bridges/sim-target.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import { nodeRunners, type StartedRunner, startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { mergeLags } from '../../../src/host/lag.ts';
import { lagsToLines } from '../../../src/state/resources/commands/resource-lines.ts';
import type { KeepOutcome, SinkEvent } from '../../../src/state/sinks/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const passOn = '{ name: r, from: /in/**, to: /out }';
const bridge = { server: 'tcp://cloud', forwards: ['/in/**'] };
const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe('the backlog of a stuck rule or bridge', function () {
  this.timeout(180_000);
  let cluster: SimCluster;
  let arrivals: Arrival[];
  let target: SimTarget;
  let outputs: unknown[];

  beforeEach(async () => {
    cluster = new SimCluster(1, names);
    [arrivals, outputs] = [[], []];
    target = new SimTarget(cluster, 'cloud', arrivals);
    await cluster.settle(target.listen());
    await start(...names);
    cluster.node('c').bus.subscribe('/out', ({ value }) => void outputs.push(value));
  });

  it("buffers ten minutes of reports while a rule's program is down, then delivers each once and in order @slow", async () => {
    await startRule('a', passOn);
    cluster.kill('a', 'reset');
    const device = sendReports(1000);
    await cluster.pass(600_000);
    assert.match(concerns(), /the backlog of rule r: .*stream backlog\.rule\.r: it is away/);
    assert.match(remedyOf('the backlog of rule r'), /^Start a node that runs rule r \(a\)\./);
    const reports = await cluster.settle(cluster.node('b').resources.status());
    assert.match(lagsToLines(reports).join(), /rule r: 5\d\d waiting, oldest 59\d s/);
    await start('a');
    await startRule('a', passOn);
    await endOfBacklog();
    const count = await device.stop();
    assert.deepEqual([outputs, concerns(), await lags()], [upTo(count), '', []]);
  });

  it('does the same for a bridge, also when the leader of the backlog dies @slow', async () => {
    await cluster.settle(cluster.node('a').bridges.start('up', bridge));
    await cluster.settle(cluster.stop('a'));
    await start('a');
    const device = sendReports(100, ['a']);
    await cluster.pass(10_000);
    const count = await device.stop();
    assert.equal(await leaderOf('backlog.bridge.up'), 'a');
    cluster.kill('a', 'reset');
    await cluster.pass(5000);
    assert.equal((await keep('b', count)).kind, 'kept');
    await cluster.settle(cluster.node('b').bridges.start('up', bridge));
    await cluster.until(() => arrivals.length > count);
    assert.deepEqual(sent(), upTo(count + 1));
  });

  it('lets no timer overtake its reports, and evaluates each report at its own timestamp @slow', async () => {
    const each = "from: '/in/{id}', each: id, to: /out";
    const text = [
      `{ name: quiet, ${each}, alarm: { silent: 30s } }`,
      `{ name: hot, ${each}, alarm: { raise: 'value >= 20 && value < 70', for: 40s } }`,
      `{ name: short, ${each}, alarm: { raise: 'value < 10', for: 40s } }`,
    ].join('\n---\n');
    await startRule('a', text);
    assert.deepEqual([(await keep('b', 15, '/in/dead')).kind, (await keep('b', 0)).kind], ['kept', 'kept']);
    cluster.kill('a', 'reset');
    const device = sendReports(1000);
    await cluster.pass(100_000);
    await start('a');
    await startRule('a', text);
    assert.equal((await cluster.settle(clusterAlarms(cluster.node('b')).list({}))).partial, true);
    await endOfBacklog();
    await device.stop();
    const changes = outputs.map((alarm) => ['key', 'rule', 'active'].map((name) => readField(alarm, name)).join());
    assert.deepEqual(changes.toSorted(), ['dead,quiet,true', 'x,hot,false', 'x,hot,true']);
  });

  it('takes over when a sink falls behind, such as a rule whose actions time out, and keeps the order @slow', async () => {
    const taken: unknown[] = [];
    const startMs = cluster.simulator.now();
    let isSlow = true;
    const take = (event: SinkEvent): undefined => {
      if (isSlow && taken.length * 2000 > cluster.simulator.now() - startMs) {
        throw new ClusterError('overloaded', 'its outputs wait');
      }
      taken.push(event.value);
    };
    await claim(take);
    const outcomes = await cluster.settle(Promise.all(upTo(600).map((n) => sinksOf('a').keep('/in/x', n))));
    assert.deepEqual(new Set(outcomes.map(({ kind }) => kind)), new Set(['kept']));
    await cluster.pass(10_000);
    assert.match(concerns(), /the backlog of rule r: .* its outputs wait/);
    assert.match(remedyOf('the backlog of rule r'), /^Repair what rule r waits for/);
    isSlow = false;
    await endOfBacklog();
    assert.deepEqual(taken, upTo(600));
  });

  it('takes over when the step of a rule waits for a bridge whose program is down @slow', async () => {
    const fields = { ...bridge, forwards: ['/other'] };
    await cluster.settle(cluster.node('a').bridges.start('up', fields));
    await startRule('b', '{ name: r, from: /in/**, bridge: up }');
    cluster.kill('a', 'reset');
    await cluster.pass(3000);
    const waiting = upTo(40).map(async (n) => {
      await sleep(cluster.node('c').parts.clock, n * 1000);
      return (await sinksOf('c').keep('/in/x', n)).kind;
    });
    assert.deepEqual(new Set(await cluster.settle(Promise.all(waiting))), new Set(['kept']));
    await start('a');
    await cluster.settle(cluster.node('a').bridges.start('up', fields));
    await endOfBacklog();
    assert.deepEqual(
      sent().toSorted((left, right) => left - right),
      upTo(40),
    );
  });

  it('does not start for a full queue that refuses, which applies backpressure to devices and is reported @slow', async () => {
    target.set('killed');
    const queue = { messages: 1, whenFull: 'refuse' };
    await cluster.settle(cluster.node('a').bridges.start('up', { ...bridge, queue }));
    await cluster.settle(cluster.node('a').streams.define('s', { whenFull: 'refuse', retention: { events: 1 } }));
    await startRule('a', '{ name: r, from: /step, stream: s }', { queueMax: 1 });
    for (const topic of ['/in/x', '/step']) {
      assert.equal((await keep('b', 0, topic)).kind, 'kept');
      const outcomes = await cluster.settle(Promise.all([1, 2, 3].map((n) => sinksOf('b').keep(topic, n))));
      assert.deepEqual(new Set(outcomes.map(({ kind }) => kind)), new Set(['retry']));
    }
    assert.match(concerns(), /bridge up: Reports on its topics are not acknowledged.* has reached its limit/);
    assert.match(concerns(), /rule r: Reports on its topics are not acknowledged/);
    assert.match(remedyOf('bridge up'), /^Its queue is full.* Repair the server/);
    assert.match(remedyOf('rule r'), /^Its outputs wait/);
    assert.deepEqual([await keys(), await lags()], [[], ['bridge up 1']]);
  });

  it('at its limit, blocks only the devices of its topics, reports the cause, and still accepts outputs @slow', async () => {
    await startRule('a', passOn);
    await startRule('b', '{ name: feed, from: /feed, to: /in/x }');
    cluster.kill('a', 'reset');
    assert.equal((await keep('b', 0)).kind, 'kept');
    const settings = { retention: { bytes: 100_000, untilAcknowledged: true }, whenFull: 'refuse' } as const;
    await cluster.settle(cluster.node('b').streams.update('backlog.rule.r', settings));
    assert.equal((await keep('b', 'x'.repeat(60_000))).kind, 'kept');
    await cluster.pass(1000);
    assert.equal((await keep('b', 1)).kind, 'retry');
    assert.match(concerns(), /the backlog of rule r: It is full.*: it is away/);
    assert.match(concerns(), /not acknowledged.* its backlog, the stream backlog\.rule\.r, is full/);
    assert.equal((await keep('b', 2, '/feed')).kind, 'kept');
    await startRule('c', passOn);
    await endOfBacklog();
    assert.equal((await keep('b', 3)).kind, 'kept');
    assert.deepEqual(outputs, [0, 'x'.repeat(60_000), 2, 3]);
  });

  it('is discarded with its stream, and with its rule after the grace period @slow', async () => {
    const text = 'kind: rule\nname: r\nnodes: [a]\nfrom: /in/**\nto: /out\n';
    const { resources, streams } = cluster.node('b');
    const { revision } = await cluster.settle(resources.apply([{ file: 'f', text }]));
    await cluster.settle(resources.wait(revision, 30_000));
    cluster.kill('a', 'reset');
    assert.equal((await keep('b', 0)).kind, 'kept');
    await cluster.settle(streams.remove('backlog.rule.r'));
    assert.equal((await keep('b', 1)).kind, 'kept');
    assert.deepEqual(await lags(), ['rule r 1']);
    await cluster.settle(resources.delete(['rule/r']));
    await endOfBacklog();
    assert.equal(concerns(), '');
    await cluster.settle(resources.rollback());
    await cluster.settle(resources.apply([{ file: 'f', text: text.replace('[a]', '[c]') }]));
    await cluster.until(() => outputs.length > 0);
    assert.deepEqual(outputs, [1]);
    await cluster.settle(resources.delete(['rule/r'], { purge: true }));
    await endOfBacklog();
    await cluster.pass(12_000);
    assert.deepEqual([await cluster.settle(streams.list()), concerns()], [[], '']);
  });

  it('continues when its registry key is lost @slow', async () => {
    await startRule('a', passOn);
    cluster.kill('a', 'reset');
    assert.equal((await keep('b', 0)).kind, 'kept');
    await cluster.settle(cluster.node('b').registry.delete('/takers/backlogs/rule/r'));
    await startRule('c', passOn);
    await cluster.until(() => outputs.length > 0);
    await endOfBacklog();
    assert.deepEqual(outputs, [0]);
  });

  it('drains although more reports arrive during each response of the sink than its first batch holds @slow', async () => {
    const taken: unknown[] = [];
    let isStuck = true;
    await claim((event) => {
      if (isStuck) throw new ClusterError('overloaded', 'its outputs wait');
      taken.push(event.value);
      return sleep(cluster.node('a').parts.clock, 500);
    });
    assert.equal((await keep('a', 0)).kind, 'kept');
    const outcomes: Promise<KeepOutcome>[] = [];
    for (let turn = 0; (await keys()).length > 0; turn += 1) {
      assert.ok(turn < 40, 'the backlog does not end');
      for (const _ of upTo(175)) outcomes.push(sinksOf('a').keep('/in/x', outcomes.length + 1));
      await cluster.pass(250);
      isStuck = turn < 6;
    }
    assert.ok((await cluster.settle(Promise.all(outcomes))).every(({ kind }) => kind === 'kept'));
    assert.deepEqual([...new Set(taken)], upTo(outcomes.length + 1));
  });

  it('delivers at most 500 events per event loop turn, and none after one that the sink has rejected @slow', async () => {
    const taken: unknown[] = [];
    const refused = new Set<unknown>();
    let [isStuck, turnCount, turnCountMax] = [true, 0, 0];
    await claim((event) => {
      if (isStuck) throw new ClusterError('overloaded', 'its outputs wait');
      const { clock } = cluster.node('a').parts;
      if (turnCount === 0) clock.afterTurn(() => void (turnCount = 0));
      turnCountMax = Math.max(turnCountMax, (turnCount += 1));
      // Like a rule, it refuses the rest of a turn, and its answer comes later.
      if (event.value === 1000 && refused.size === 0) refused.add(clock.now());
      if (!refused.has(clock.now())) return void taken.push(event.value);
      return sleep(clock, 50).then(() => Promise.reject(new ClusterError('overloaded', 'its outputs wait')));
    });
    await cluster.settle(Promise.all(upTo(3000).map((n) => sinksOf('a').keep('/in/x', n))));
    isStuck = false;
    await endOfBacklog();
    assert.deepEqual([turnCountMax, refused.size, taken], [500, 1, upTo(3000)]);
  });

  it('does not recount a report that the rule had stored more than ten minutes before its backlog ended @slow', async () => {
    const text = "{ name: r, from: '/in/{id}', each: id, select: '[value, previous]', to: /out }";
    const send = async (value: number): Promise<void> => {
      assert.equal((await cluster.settle(sinksOf('b').keep('/in/x', value, { id: `m${value}` }))).kind, 'kept');
    };
    await startRule('a', text);
    await send(0);
    await cluster.pass(2000);
    cluster.kill('a', 'reset');
    for (const value of [0, 1]) await send(value);
    await cluster.pass(610_000);
    await start('a');
    await startRule('a', text);
    await endOfBacklog();
    for (const value of [0, 2]) await send(value);
    await cluster.pass(1000);
    assert.deepEqual(outputs, [
      [0, null],
      [1, 0],
      [2, 1],
    ]);
  });

  it('starts and ends in time for all rules of a program concurrently @slow', async () => {
    const text = upTo(40)
      .map((n) => `{ name: r${n}, from: /in/**, to: /out }`)
      .join('\n---\n');
    await startRule('a', text);
    cluster.kill('a', 'reset');
    const sending = ['b', 'c'].map(async (name) => (await sinksOf(name).keep('/in/x', 0, { timeoutMs: 9000 })).kind);
    assert.deepEqual(await cluster.settle(Promise.all(sending)), ['kept', 'kept']);
    await startRule('c', text);
    await cluster.pass(4000);
    assert.deepEqual([await keys(), outputs.length], [[], 80]);
  });

  async function claim(take: (event: SinkEvent) => Promise<unknown> | undefined): Promise<void> {
    const sink = { kind: 'rule', name: 'r', patterns: ['/in/**'], group: 'g', takesBacklog: true, take } as const;
    cluster.node('a').bus.subscribe('/in/**', () => undefined, { group: { name: 'g', strategy: 'oldest' } });
    await cluster.settle(sinksOf('a').claim(sink).known());
  }

  /** One device that waits for each acknowledgement, and changes its node with each report. */
  function sendReports(pauseMs: number, nodes = ['b', 'c']): { stop(): Promise<number> } {
    let [count, isStopped] = [0, false];
    const isSending = (): boolean => !isStopped;
    const send = async (): Promise<unknown> => {
      for (; isSending(); count += 1) {
        const name = must(nodes[count % nodes.length], 'a node');
        const outcome = await sinksOf(name).keep('/in/x', count);
        if (outcome.kind !== 'kept') return outcome.error;
        await sleep(cluster.node(name).parts.clock, pauseMs);
      }
      return undefined;
    };
    const sending = send();
    const stop = async (): Promise<number> => {
      isStopped = true;
      assert.equal(await cluster.settle(sending), undefined);
      return count;
    };
    return { stop };
  }

  async function endOfBacklog(): Promise<void> {
    for (let waitedMs = 0; (await keys()).length > 0; waitedMs += 500) {
      assert.ok(waitedMs < 60_000, concerns());
      await cluster.pass(500);
    }
    await cluster.pass(2000);
  }

  async function keys(): Promise<readonly unknown[]> {
    return (await cluster.settle(cluster.node('b').registry.list('/takers/backlogs'))).entries;
  }

  async function lags(): Promise<readonly string[]> {
    const reports = await cluster.settle(cluster.node('b').resources.status());
    return mergeLags(reports.flatMap((report) => report.lags ?? [])).map(
      (one) => `${one.kind} ${one.name} ${one.waiting}`,
    );
  }

  function concerns(): string {
    const all = cluster.running.flatMap((name) => healthOf(cluster.node(name)).listRaisedWarnings());
    return all.flatMap(({ kind, subject, message }) => (kind === 'stopped' ? `${subject}: ${message}` : [])).join('\n');
  }

  function remedyOf(subject: string): string {
    const all = cluster.running.flatMap((name) => healthOf(cluster.node(name)).listRaisedWarnings());
    return all.find((one) => one.kind === 'stopped' && one.subject === subject)?.remedy ?? '';
  }

  async function leaderOf(stream: string): Promise<string | undefined> {
    return (await cluster.settle(cluster.node('b').streams.list())).find(({ name }) => name === stream)?.home;
  }

  function sent(): number[] {
    return arrivals.map(({ text }) => Number(text));
  }

  async function start(...some: readonly string[]): Promise<void> {
    await cluster.settle(Promise.all(some.map((name) => cluster.start(name, withReplication(names)))));
    await cluster.pass(3000);
  }

  async function startRule(name: string, text: string, options = {}): Promise<StartedRunner> {
    const node = cluster.node(name);
    const ruleCluster = { ...(await cluster.settle(nodeRunners(node).host.cluster())), slots: 4 };
    const rules = yamlToRules(text, node.parts.clock);
    return cluster.settle(startRunner(node, rules, options, { cluster: async () => ruleCluster }));
  }

  function sinksOf(name: string) {
    return nodeSinksOf(cluster.node(name));
  }

  function keep(name: string, value: unknown, topic = '/in/x'): Promise<KeepOutcome> {
    return cluster.settle(sinksOf(name).keep(topic, value));
  }
});
