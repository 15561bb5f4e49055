import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { readField } from '../../../src/base/errors.ts';
import { nodeRunners, type StartedRunner, startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import { pauseRule, resumeRule } from '../../../src/features/rules/node-rules.ts';
import { ruleContract } from '../../../src/features/rules/operations.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { TenantSite } from '../../cluster/access/tenant-site.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';

const from = "name: r, from: '/device/tank/{id}/message/property/report'";
const close = "command: { product: valve, device: '{id}', name: close }";
const alarm = `{ ${from}, each: id, alarm: { raise: value.properties.level > 5 }, to: /out }`;
const levels = `{ ${from}, select: value.properties.level, to: /out }`;

for (const names of [['a'], ['a', 'b', 'c']]) {
  describe(`a rule that cannot take its events, on ${names.length} nodes`, function () {
    this.timeout(180_000);
    const gateway = must(names.at(-1), 'a node');
    let cluster: SimCluster;
    let outputs: unknown[];
    let commanded: string[];
    let started: StartedRunner[];

    beforeEach(async () => {
      cluster = new SimCluster(1, names);
      [outputs, commanded] = [[], []];
      await cluster.startAll({ data: 'data' });
      const { bus } = cluster.node(gateway);
      bus.subscribe('/out', ({ value }) => void outputs.push(value));
      bus.respond('/device/valve/**', ({ topic }) => commanded.push(String(topic.split('/')[3])));
    });

    it('processes the reports and plain events of a pause in order when it resumes @slow', async () => {
      await startRule(levels);
      await pause(true);
      for (const level of [1, 2]) await report('t', level);
      cluster.node(gateway).bus.publish(topicOf('t'), { properties: { level: 3 } });
      await cluster.pass(2000);
      assert.deepEqual(outputs, []);
      assert.match(warnings(), /at 0 %.*it is paused Run scalebus rule resume r\..*scalebus rule resume r --discard$/);
      await pause(false);
      await report('t', 4);
      await endOfWarnings();
      assert.deepEqual(outputs, [1, 2, 3, 4]);
    });

    it('says how many events it has discarded, without those of an earlier pause @slow', async () => {
      await startRule(`{ ${from}, to: /out }`);
      await pause(true);
      await report('t', 1);
      await pause(false);
      await cluster.until(() => outputs.length === 1);
      await cluster.pass(1000);
      await pause(true);
      for (const level of [2, 3]) await report('t', level);
      const client = cluster.node(gateway).rpc.client(ruleContract);
      assert.equal((await cluster.settle(client.pause({ name: 'r', paused: false, discard: true }))).discarded, 2);
    });

    it('deletes the events of a pause only on request, and takes no device for silent then @slow', async () => {
      await startRule(`{ ${from}, each: id, alarm: { silent: 30s }, to: /out }`);
      await report('t', 1);
      await pause(true);
      await report('other', 1);
      await cluster.pass(40_000);
      const client = cluster.node(gateway).rpc.client(ruleContract);
      const pausing = cluster.settle(client.pause({ name: 'r', paused: true, discard: true }));
      await assert.rejects(pausing, { code: 'invalid-options' });
      await pause(false, true);
      await endOfWarnings();
      assert.deepEqual(changes(), []);
      await cluster.pass(30_000);
      assert.deepEqual(changes(), ['t raised']);
    });

    it('knows after a pause which device was silent during it @slow', async () => {
      await startRule(`{ ${from}, each: id, alarm: { silent: 30s }, to: /out }`);
      for (const id of ['alive', 'dead']) await report(id, 1);
      await pause(true);
      for (let count = 0; count < 4; count += 1) {
        await cluster.pass(10_000);
        await report('alive', 1);
      }
      await pause(false);
      await endOfWarnings();
      assert.deepEqual(changes(), ['dead raised']);
    });

    const whileHigh = {
      'an alarm': `each: id, alarm: { raise: value.properties.level > 5 }, steps: [{ if: alarm.active, ${close} }]`,
      'no state': `where: value.properties.level > 5, ${close}`,
    };
    for (const [kind, fields] of Object.entries(whileHigh)) {
      it(`with ${kind}, commands only what is still true after a pause @slow`, async () => {
        await startRule(`{ ${from}, ${fields} }`);
        const alarms: unknown[] = [];
        cluster
          .node(gateway)
          .bus.subscribe('/alarm/r/ended', ({ value }) => void alarms.push(readField(value, 'change')));
        await pause(true);
        for (const id of ['ended', 'lasts']) await report(id, 9);
        await cluster.pass(2000);
        await report('ended', 1);
        await report('lasts', 8);
        await pause(false);
        await endOfWarnings();
        assert.deepEqual([commanded, alarms], [['lasts'], kind === 'an alarm' ? ['raised', 'cleared'] : []]);
      });
    }

    it('serves its keys while it is full, and takes the events of the others in order when they fit @slow', async () => {
      await startRule(alarm, 1, ['a']);
      await report('old', 9);
      for (const level of [9, 1, 8]) await report('new', level);
      cluster.node(gateway).bus.publish(topicOf('plain'), { properties: { level: 9 } });
      await cluster.pass(3000);
      assert.deepEqual(changes(), ['old raised']);
      assert.match(warnings(), /^the overflow of rule r: .*raise keysMax.*scalebus rule resume r --discard$/);
      await report('old', 1);
      await cluster.until(() => outputs.length === 5);
      assert.deepEqual(changes().slice(1), ['old cleared', 'new raised', 'new cleared', 'new raised']);
      await cluster.settle(must(started[0], 'a runner').stop());
      await startRule(alarm, 10, ['a']);
      await report('plain', 1);
      await endOfWarnings();
      assert.deepEqual(changes().slice(5), ['plain raised', 'plain cleared']);
    });

    it('gives up the events that do not fit on request @slow', async () => {
      await startRule(alarm, 1, ['a']);
      for (const id of ['old', 'new']) await report(id, 9);
      await pause(false, true);
      await endOfWarnings();
      await report('old', 1);
      await cluster.pass(10_000);
      assert.deepEqual(changes(), ['old raised', 'old cleared']);
    });

    async function startRule(text: string, keysMax?: number, nodes = names.slice(0, 2)): Promise<void> {
      started = [];
      for (const node of nodes.map((name) => cluster.node(name))) {
        const ruleCluster = { ...(await cluster.settle(nodeRunners(node).host.cluster())), slots: 4 };
        const rules = yamlToRules(text, node.parts.clock);
        started.push(await cluster.settle(startRunner(node, rules, { keysMax }, { cluster: async () => ruleCluster })));
      }
      await cluster.pass(2000);
    }

    function pause(paused: boolean, discard = false): Promise<unknown> {
      const node = cluster.node(gateway);
      return cluster.settle(paused ? pauseRule(node, 'r') : resumeRule(node, 'r', { discard }));
    }

    async function report(id: string, level: number): Promise<void> {
      const sinks = nodeSinksOf(cluster.node(gateway));
      const outcome = await cluster.settle(sinks.keep(topicOf(id), { properties: { level } }, { timeoutMs: 4000 }));
      assert.equal(outcome.kind === 'kept' ? undefined : outcome.error, undefined);
    }

    function changes(): readonly string[] {
      return outputs.map((one) => ['key', 'change'].map((name) => readField(one, name)).join(' '));
    }

    function warnings(): string {
      const all = names.flatMap((name) => healthOf(cluster.node(name)).listRaisedWarnings());
      return all.map((one) => `${one.subject}: ${one.message} ${one.remedy}`).join('\n');
    }

    async function endOfWarnings(): Promise<void> {
      await cluster.pass(6000);
      assert.equal(warnings(), '');
    }
  });
}

describe('a paused rule', function () {
  this.timeout(180_000);

  it('of a tenant keeps its reports until the tenant resumes it over HTTP @slow', async () => {
    const site = await TenantSite.start();
    await site.apply('admin@acme', `{ kind: rule, ${from}, select: value.properties.level, to: /out }`);
    await site.plant.pass(3000);
    const outputs: unknown[] = [];
    site.node.bus.subscribe('/*/acme/out', ({ value }) => void outputs.push(value));
    const device = await site.connect('admin@acme', 't');
    for (const [level, discard] of [false, true].entries()) {
      await site.read('admin@acme', 'rules/pause', { name: 'r', paused: true });
      device.send({ ...message('tank/t/report', JSON.stringify({ level }), 1), messageId: 1 });
      await site.plant.pass(3000);
      assert.deepEqual([device.take(), outputs.length], [['puback 1 0x0'], level]);
      await site.read('admin@acme', 'rules/pause', { name: 'r', paused: false, discard });
      await site.plant.pass(5000);
      assert.deepEqual(outputs, [0]);
    }
  });

  it('gets a replicated backlog, also if it runs on a gateway without data @slow', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c', 'g']);
    const stores = ['a', 'b', 'c'];
    await cluster.settle(Promise.all(stores.map((name) => cluster.start(name, withReplication(stores)))));
    const gateway = await cluster.settle(cluster.start('g'));
    await cluster.pass(3000);
    const outputs: unknown[] = [];
    gateway.bus.subscribe('/out', ({ value }) => void outputs.push(value));
    await cluster.settle(startRunner(gateway, yamlToRules(levels, gateway.parts.clock)));
    await cluster.settle(pauseRule(gateway, 'r'));
    const sinks = nodeSinksOf(gateway);
    assert.equal((await cluster.settle(sinks.keep(topicOf('t'), { properties: { level: 1 } }))).kind, 'kept');
    const [backlog] = await cluster.settle(gateway.streams.list());
    cluster.kill(must(backlog?.home, 'the leader of the backlog'), 'reset');
    await cluster.pass(10_000);
    await cluster.settle(resumeRule(gateway, 'r'));
    await cluster.until(() => outputs.length > 0);
    assert.deepEqual(outputs, [1]);
  });
});

function topicOf(id: string): string {
  return `/device/tank/${id}/message/property/report`;
}
