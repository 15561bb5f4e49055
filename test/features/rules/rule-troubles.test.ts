import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import { RuleMonitor } from '../../../src/features/rules/rule-monitor.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { commitToLines } from '../../../src/state/resources/commands/resource-lines.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { TenantSite } from '../../cluster/access/tenant-site.ts';
import { settleLoading } from '../../settle-loading.ts';
import { Plant } from '../../state/resources/plant.ts';
import { startFleet } from '../devices/directory/fleet-fixture.ts';
import { runRuleText } from './cluster-rules.ts';

const topicOf = (id: string): string => `/device/boiler/${id}/message/property/report`;
const product = (property: string): string => `{ kind: product, name: boiler, properties: { ${property}: number } }`;
const rule = (limit: string): string =>
  `{ kind: rule, name: hot, from: '${topicOf('{device}')}', each: device, alarm: { raise: 'value.properties.t > ${limit}' } }`;

describe('a broken rule', () => {
  it('is reported by the product change that breaks it, and restarts when that is reverted @slow', async () => {
    const plant = await Plant.of({ a: { data: 'data' } });
    await plant.apply(product('t'), rule('80'));
    const [difference] = await plant.settle(plant.resources.diff([{ file: 'f', text: product('celsius') }]));
    assert.match(String(difference?.breaks), /^rule\/hot: expected a property of the product \(celsius\), found "?t/);
    assert.match(commitToLines(await plant.commit(product('celsius'))).join('\n'), /breaks rule\/hot/);
    const findTrouble = async (): Promise<string | undefined> => {
      await plant.pass(5000);
      const [report] = await plant.settle(plant.resources.status());
      assert.equal(report?.state, 'ready');
      return report.resources.find(({ id }) => id === 'rule/hot')?.reason;
    };
    assert.match((await findTrouble()) ?? '', /does not fit its product/);
    await plant.settle(plant.stop('a'));
    const node = await plant.add('a', { data: 'data' });
    assert.match((await findTrouble()) ?? '', /does not fit its product/);
    node.bus.publish(topicOf('b1'), { properties: { t: 95 } });
    await plant.pass(1000);
    assert.equal((await plant.settle(clusterAlarms(node).list())).total, 1);
    assert.equal((await plant.commit(product('t'))).changes[0]?.breaks, undefined);
    assert.equal(await findTrouble(), undefined);
  });

  it('is reported by the change of a product whose property its total reads', async () => {
    const plant = await Plant.of({ a: {} });
    const total = `{ kind: rule, name: all, from: '${topicOf('*')}', total: { maxAge: 1h, properties: { top: { max: t } } }, alarm: { raise: value.properties.top > 80 } }`;
    await plant.apply(product('t'), total);
    const [difference] = await plant.settle(plant.resources.diff([{ file: 'f', text: product('celsius') }]));
    assert.match(String(difference?.breaks), /^rule\/all: expected a property of the product \(celsius\)/);
    await assert.rejects(
      plant.commit(total.replace('properties.top', 'properties.t')),
      /a property of the total \(top\)/,
    );
  });

  it('leaves an empty alarm list, as before the first rule', async () => {
    const site = await TenantSite.start();
    for (const user of ['root', 'admin@acme']) {
      assert.deepEqual(JSON.parse(await site.read(user, 'alarms')), { alarms: [], total: 0, partial: false });
    }
  });

  it('reports the one device for which it fails, also in the status, until it works again @slow', async () => {
    const plant = await Plant.of({ a: {} });
    const node = plant.node('a');
    await settleLoading(plant.simulator, node.devices.put('boiler/bad', { settings: { limit: '7,5' } }));
    await plant.apply(rule('settings.?limit.orValue(8)'));
    const findSubjects = async (): Promise<readonly string[]> => {
      for (const id of ['bad', 'a', 'b', 'c', 'd'].flatMap((one) => [one, one, one])) {
        node.bus.publish(topicOf(id), { properties: { t: 1 } });
        await plant.pass(200);
      }
      return healthOf(node)
        .listAllWarnings()
        .flatMap(({ kind, subject, message }) => (subject.endsWith('rule hot') ? [`${kind}: ${message}`] : []));
    };
    assert.deepEqual(await findSubjects(), [
      'at-risk: The rule cannot judge the last events of boiler/bad, so their alarms may be wrong.',
    ]);
    const log = await plant.settle(node.devices.log('boiler/bad'));
    assert.match(
      log.map(({ kind, text }) => `${kind}: ${text}`).join('\n'),
      /^rule: hot failed: value.properties.t > .*$/,
    );
    await plant.settle(node.devices.put('boiler/bad', { settings: { limit: 7.5 } }));
    assert.deepEqual(await findSubjects(), []);
  });

  it('logs each new cause, at a limited rate', () => {
    const clock = new Simulator({ seed: 1 });
    const lines: unknown[] = [];
    const monitor = new RuleMonitor('r', {
      clock,
      logger: { ...silentLogger, error: (line) => void lines.push(line) },
    });
    const fail = (...causes: string[]): number => {
      for (const cause of causes) monitor.report(new Error(cause));
      return lines.length;
    };
    assert.deepEqual([fail('a', 'a'), fail('b', 'c', 'd')], [1, 3]);
    clock.run(61_000);
    assert.equal(fail('a', 'd'), 4);
  });

  it('names the one bad device of a tenant, and is not marked as failed as a whole @slow', async () => {
    const site = await TenantSite.start();
    await site.read('admin@acme', 'resources/apply', { text: rule('80') });
    await site.plant.pass(2000);
    for (const id of ['good', 'bad', 'bad', 'bad']) {
      site.node.bus.publish(`/$tenant/acme${topicOf(id)}`, { properties: { t: id === 'bad' ? 'warm' : 1 } });
      await site.plant.pass(200);
    }
    const [rules, status] = [await site.read('admin@acme', 'rules'), await site.read('admin@acme', 'resources/status')];
    assert.doesNotMatch(status, /failed/);
    assert.match(status, /"reason":"it cannot judge the last events of boiler\/bad,/);
    assert.match(rules, /"hint":"it cannot judge the last events of boiler\/bad,/);
    assert.doesNotMatch(rules + status, /tenant--|\$tenant/);
  });

  it('reports only that it may have lost events when a node dies', async () => {
    const { fleet, cluster } = await startFleet();
    const text = `name: r\nfrom: /device/p/{device}/message/property/report\neach: device\nalarm: { raise: value.properties.t > 80 }`;
    const lines: string[] = [];
    for (const name of cluster.running) {
      const node = cluster.node(name);
      node.parts.logger.warn = (line) => void lines.push(line);
      await cluster.settle(runRuleText(node, text));
    }
    await cluster.pass(3000);
    for (let id = 0; id < 12; id += 1) fleet.connect('n3', `p/d${id}`).publish('report', { t: 1 });
    await cluster.pass(20_000);
    cluster.kill('n3', 'reset');
    await cluster.pass(60_000);
    const said = new Set(lines.filter((line) => line.includes('lost events')).map((line) => line.split(':')[0]));
    assert.deepEqual([...said], ['a rule may have lost events']);
  });

  it('is reported to its tenant, and to no other @slow', async () => {
    const site = await TenantSite.start();
    await site.read('admin@acme', 'resources/apply', { text: `${product('t')}\n---\n${rule('80')}` });
    assert.match(
      await site.read('admin@acme', 'resources/apply', { text: product('celsius') }),
      /"rule\/hot: expected/,
    );
    await site.plant.pass(2000);
    for (const address of ['rules', 'resources/status', 'resources/status?revision=0']) {
      const text = await site.read('admin@acme', address);
      assert.match(text, /hot.*does not fit its product/);
      assert.doesNotMatch(text, /tenant--|zeta|root/);
      assert.doesNotMatch(await site.read('admin@zeta', address), /hot|acme/);
    }
  });
});
