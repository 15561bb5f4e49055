import assert from 'node:assert/strict';
import { alarmToDevice } from '../../../../src/cluster/access/alarm-device.ts';
import { createTimedProtocol, SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { TenantSite } from '../../../cluster/access/tenant-site.ts';
import { startFleet } from '../../devices/directory/fleet-fixture.ts';
import { runRuleText } from '../cluster-rules.ts';
import { LocalRule } from './local-rule.ts';

const reports = 'name: r\nfrom: /device/p/{device}/message/property/report\neach: device\n';
const states = 'name: r\nfrom: /device-state/p/{device}\neach: device\n';

function startOnAll(cluster: SimCluster, text: string) {
  return cluster.settle(Promise.all(cluster.running.map((name) => runRuleText(cluster.node(name), text))));
}

/** The devices of the active alarms, after this time. */
async function alarmsAfter(cluster: SimCluster, passMs: number): Promise<string[]> {
  await cluster.pass(passMs);
  const { alarms } = await cluster.settle(clusterAlarms(cluster.node('n1')).list());
  return alarms.map((alarm) => alarmToDevice(alarm));
}

describe('a rule that starts', () => {
  it('raises the alarms of offline devices with their own times, and not again after a manual clear', async () => {
    const { fleet, cluster, node } = await startFleet();
    await cluster.settle(node.devices.put('p/slow', { settings: { delay: '1m' } }));
    const [, ...gone] = ['here', 'gone', 'slow'].map((id) =>
      fleet.connect('n2', `p/${id}`).publish('report', { t: 1 }),
    );
    await cluster.pass(1000);
    for (const device of gone) device.close('left');
    await cluster.pass(10_000);
    const text = `${states}alarm: { raise: value.state != "online", for: settings.?delay.orValue("1s") }`;
    await startOnAll(cluster, text);
    assert.deepEqual(await alarmsAfter(cluster, 5000), ['p/gone']);
    await cluster.settle(clusterAlarms(node).clear({ rule: 'r', key: 'gone' }));
    assert.deepEqual(await alarmsAfter(cluster, 60_000), ['p/slow']);
  });

  it('re-evaluates a device when its setting is corrected, and warns about it until then', async () => {
    const { fleet, cluster, node } = await startFleet();
    await cluster.settle(node.devices.put('p/a', { settings: { limit: '7,5' } }));
    await startOnAll(cluster, `${reports}alarm: { raise: value.properties.t > settings.limit }`);
    await cluster.pass(40_000);
    const device = fleet.connect('n2', 'p/a');
    for (let count = 0; count < 3; count += 1) device.publish('report', { t: 95 });
    const listConcerns = (): string[] =>
      cluster.running
        .flatMap((name) => healthOf(cluster.node(name)).listAllWarnings())
        .flatMap(({ kind, subject, message }) => (subject.includes('rule r') ? `${kind}: ${message}` : []));
    assert.deepEqual(await alarmsAfter(cluster, 2000), []);
    assert.match(listConcerns().join('\n'), /^at-risk: .* of p\/a,[^\n]*$/);
    await cluster.settle(node.devices.put('p/a', { settings: { limit: '90' } }));
    assert.deepEqual([await alarmsAfter(cluster, 2000), listConcerns()], [['p/a'], []]);
  });

  it('retries soon if it cannot read the current state, and warns meanwhile', async () => {
    const open = new Set<string>();
    let isAway = true;
    const rule = await LocalRule.start(`${reports}alarm: { raise: value.t > 80 }`, {
      host: {
        async *eachPresent() {
          if (isAway) throw new Error('no directory');
          const parts = [{ value: { t: 95 }, headers: {} }];
          yield { topic: '/device/p/a/message/property/report', read: async () => ({ whole: undefined, parts }) };
        },
        health: {
          addCheck: () => () => undefined,
          raise: ({ subject }) => {
            open.add(subject);
            return () => void open.delete(subject);
          },
        },
      },
    });
    assert.deepEqual([await rule.changes(10_000), [...open], rule.warnings.length], [[], ['start of rule r'], 1]);
    isAway = false;
    assert.deepEqual([await rule.changes(8000), [...open]], [['a raised'], []]);
  });

  it('initializes the keys that a node takes over after its first scan', async () => {
    const { fleet, cluster } = await startFleet();
    const ids = Array.from({ length: 12 }, (_, at) => `p/d${at.toString(16)}`);
    for (const id of ids) fleet.connect('n1', id).publish('report', { t: 95 });
    await cluster.pass(3000);
    await startOnAll(cluster, `${reports}alarm: { raise: value.properties.t > 80 }`);
    await cluster.pass(800);
    cluster.kill('n3', 'reset');
    assert.deepEqual(await alarmsAfter(cluster, 20_000), ids);
  });

  it('gives the devices of a dead node time to reconnect', async () => {
    const { fleet, cluster } = await startFleet();
    for (const id of ['back', 'gone']) fleet.connect('n2', `p/${id}`).publish('report', { t: 1 });
    await cluster.pass(1000);
    cluster.kill('n2', 'reset');
    await cluster.pass(60_000);
    await startOnAll(cluster, `${states}alarm: { raise: value.state != "online" }`);
    assert.deepEqual(await alarmsAfter(cluster, 5000), []);
    fleet.connect('n3', 'p/back').publish('report', { t: 1 });
    assert.deepEqual(await alarmsAfter(cluster, 30_000), ['p/gone']);
  });

  it('evaluates the newest relevant values, fills its joins, and repeats no other action', async () => {
    const { fleet, cluster, node } = await startFleet();
    const [hot, mended] = [fleet.connect('n2', 'p/hot'), fleet.connect('n3', 'p/mended')];
    for (const report of [() => hot.publish('report', { t: 95 }), () => mended.publish('report', { fault: 1 })]) {
      report();
    }
    await cluster.pass(1000);
    for (const device of [hot, mended]) device.publish('report', { pressure: 2 });
    await cluster.pass(3000);
    const got: unknown[] = [];
    node.bus.subscribe('/out', ({ value }) => void got.push(value));
    const rules = [
      `${reports}alarm: { raise: value.properties.t > 80 }`,
      `${reports.replace('r\n', 'fault\n')}alarm: { raise: has(value.properties.fault) }`,
      `${reports.replace('r\n', 'join\n')}with: { other: { latest: /device/p/hot/message/property/report } }\nselect: other.properties.t\nto: /out`,
    ];
    await startOnAll(cluster, rules.join('\n---\n'));
    assert.deepEqual([await alarmsAfter(cluster, 40_000), got], [['p/hot'], []]);
    mended.publish('report', { pressure: 3 });
    await cluster.pass(1000);
    assert.deepEqual(got, [95]);
  });

  for (const [settings, expected] of [
    ['alarm: { raise: has(P.t) && P.t > 80 }', ['p/hot']],
    ['alarm: { raise: P.t != null && P.t > 80, clear: has(P.t) && P.t < 70 }', ['p/hot']],
    [`alarm: { raise: 'valueAt(P, "t") > 80' }`, ['p/hot']],
    ['where: has(P.t)\nalarm: { raise: P.t > 80 }', ['p/hot']],
    ['alarm: { raise: has(P.t) && P.t > 80 || has(P.p) && P.p > 5 }', []],
    ['alarm: { raise: has(P.fault) && P.t > 80 }', []],
    ['alarm: { raise: P.t > 80, clear: has(P.p) }', []],
  ] as const) {
    it(`agrees with a running rule about fields that come in separate reports: ${settings.replace('\n', ', ')}`, async () => {
      const { fleet, cluster } = await startFleet();
      const text = reports + settings.replaceAll('P', 'value.properties');
      const running = await startOnAll(cluster, text.replace('r\n', 'running\n'));
      await cluster.pass(3000);
      const [hot, cooled] = [fleet.connect('n2', 'p/hot'), fleet.connect('n3', 'p/cooled')];
      for (const device of [hot, cooled]) device.publish('report', { t: 95, fault: 1 });
      await cluster.pass(1000);
      cooled.publish('report', { t: 20 });
      await cluster.pass(1000);
      for (const device of [hot, cooled]) device.publish('report', { p: 1 });
      assert.deepEqual(await alarmsAfter(cluster, 3000), expected);
      await cluster.settle(Promise.all(running.map((one) => one.stop('deleted'))));
      assert.deepEqual(await alarmsAfter(cluster, 0), []);
      await startOnAll(cluster, text);
      assert.deepEqual(await alarmsAfter(cluster, 5000), expected);
    });
  }

  it('evaluates the last value before a null, as a running rule did', async () => {
    const { fleet, cluster } = await startFleet();
    const [hot, broken] = [fleet.connect('n2', 'p/hot'), fleet.connect('n2', 'p/broken')];
    for (const device of [hot, broken]) device.publish('report', { t: 95 });
    await cluster.pass(1000);
    broken.publish('report', { t: null });
    await cluster.pass(3000);
    await startOnAll(cluster, `${reports}alarm: { raise: value.properties.t > 80 }`);
    assert.deepEqual(await alarmsAfter(cluster, 5000), ['p/broken', 'p/hot']);
  });

  for (const [path, cool, broken, hot] of [
    ['t', { t: 20 }, { t: 'n/a' }, { t: 99 }],
    ['a.t', { a: { t: 20 } }, { a: { t: null } }, { a: { t: 99 } }],
  ] as const) {
    it(`ignores a reading that is older than the latest value ${JSON.stringify(broken)}`, async () => {
      const { cluster } = await startFleet();
      const fleet = new SimFleet(cluster, createTimedProtocol());
      await cluster.settle(fleet.open(cluster.node('n1')));
      const device = fleet.connect('n1', 'p/a');
      const send = (values: object, ageMs: number) =>
        cluster.settle(device.report({ ...values, ts: cluster.simulator.wallMs() - ageMs }));
      await send(cool, 600_000);
      await send(broken, 300_000);
      await startOnAll(cluster, `${reports}alarm: { raise: value.properties.${path} > 80 }`);
      await cluster.pass(5000);
      await send(hot, 3_600_000);
      assert.deepEqual(await alarmsAfter(cluster, 5000), []);
      await send(hot, 0);
      assert.deepEqual(await alarmsAfter(cluster, 5000), ['p/a']);
    });
  }

  it('raises nothing for a field that later reports omit, or for a key that devices share', async () => {
    const { fleet, cluster } = await startFleet();
    const [first, second] = [fleet.connect('n2', 'p/a'), fleet.connect('n3', 'p/b')];
    first.publish('report', { t: 20, fault: 3, test: true });
    await cluster.pass(1000);
    first.publish('report', { t: 21, u: 99, test: true });
    await cluster.pass(1000);
    second.publish('report', { u: 1 });
    await cluster.pass(3000);
    const rules = [
      `${reports}alarm: { raise: value.properties.?fault.orValue(0) != 0 }`,
      `${reports.replace('r\n', 'real\n')}where: '!has(value.properties.test)'\nalarm: { raise: value.properties.fault != 0 }`,
      `${reports.replace('r\n', 'all\n').replace('each: device\n', '')}alarm: { raise: value.properties.u > 80 }`,
    ];
    await startOnAll(cluster, rules.join('\n---\n'));
    assert.deepEqual(await alarmsAfter(cluster, 40_000), []);
  });

  it('reads the retained messages of its own tenant @slow', async () => {
    const site = await TenantSite.start();
    for (const [tenant, payload] of [
      ['acme', '80'],
      ['zeta', '99'],
    ] as const) {
      const client = await site.connect(`admin@${tenant}`, 'c');
      for (const [topic, text] of [
        ['limit', payload],
        ['t/b1', '95'],
      ] as const) {
        client.send({ cmd: 'publish', topic, payload: text, qos: 0, retain: true, dup: false });
      }
      await site.plant.pass(1000);
    }
    const rule = `{ kind: rule, name: hot, from: '/mqtt/t/{id}', each: id, with: { limit: { latest: /mqtt/limit } },
  alarm: { raise: json(value) > json(limit) } }`;
    for (const tenant of ['acme', 'zeta']) await site.read(`admin@${tenant}`, 'resources/apply', { text: rule });
    await site.plant.pass(5000);
    const { alarms } = await site.plant.settle(clusterAlarms(site.node).list());
    assert.deepEqual(
      alarms.map(({ rule: name, key }) => `${name} ${key}`),
      ['tenant--acme.hot b1'],
    );
  });
});

describe('a silent alarm on all topics of a device', () => {
  it('does not count an offline event from a node as device activity', async () => {
    const rule = await LocalRule.start('name: r\nfrom: /device/p/{device}/**\neach: device\nalarm: { silent: 4s }');
    const changesAfter = (end: string, passMs: number): Promise<string[]> => {
      rule.bus.publish(`/device/p/a/${end}`, {});
      return rule.changes(passMs);
    };
    assert.deepEqual([await changesAfter('online', 3000), await changesAfter('offline', 2000)], [[], ['a raised']]);
    assert.deepEqual(await changesAfter('offline', 1000), []);
    assert.deepEqual(await changesAfter('message/event/offline', 1000), ['a cleared']);
  });
});
