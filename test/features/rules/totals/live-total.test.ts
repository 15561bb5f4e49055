import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { compileRules } from '../../../../src/features/rules/rule-compiler.ts';
import { formatRuleFileError } from '../../../../src/features/rules/rule-file-error.ts';
import { RuleMonitor } from '../../../../src/features/rules/rule-monitor.ts';
import type { KeyedRule } from '../../../../src/features/rules/state/keyed-rule.ts';
import type { DeviceFeed } from '../../../../src/features/rules/state/rule-host.ts';
import { createDeviceFeed } from '../../../../src/features/rules/totals/device-feed.ts';
import { LiveTotal } from '../../../../src/features/rules/totals/live-total.ts';
import { toBuiltInNode } from '../../../../src/host/host-of.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import { type SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { publish, TenantSite } from '../../../cluster/access/tenant-site.ts';
import { startFleet } from '../../devices/directory/fleet-fixture.ts';
import { runRuleText } from '../cluster-rules.ts';
import { outputsOf } from '../dry-run-fixture.ts';

const topicOf = (id: string): string => `/device/p/${id}/message/property/report`;
const voters = withReplication(['n1', 'n2', 'n3']);
const head = `name: r\nfrom: ${topicOf('{device}')}\n`;
const bySite = `${head}total: { byLabel: site, every: 1s, properties: { w: { sum: w }, n: { count: w } } }\n`;
const published = `${bySite}to: /total/{key}`;

function startOn(cluster: SimCluster, text: string, names = cluster.running): Promise<unknown> {
  return cluster.settle(Promise.all(names.map((name) => runRuleText(cluster.node(name), text))));
}

/** Lets time pass, and gives the totals of the following second, as `key sum/count`. */
async function totalsAfter(cluster: SimCluster, node: ClusterNode, passMs: number, root = ''): Promise<string[]> {
  const lines: string[] = [];
  let isListening = false;
  const subscription = node.bus.subscribe(`${root}/total/*`, ({ topic, value }) => {
    const [sum, count] = ['w', 'n'].map((name) => Number(readField(readField(value, 'properties'), name)));
    if (isListening) lines.push(`${topic.split('/').at(-1)} ${sum}/${count}`);
  });
  await cluster.pass(passMs + 1500 - (node.parts.clock.wallMs() % 1000));
  isListening = true;
  await cluster.pass(1000);
  subscription.stop();
  return lines.toSorted();
}

/** The meters `a` and `b` in the north, and `c` in the south, which have reported 1, 2 and 4. */
async function startMeters() {
  const started = await startFleet({ options: voters });
  const { fleet, cluster, devices } = started;
  for (const [id, site] of Object.entries({ a: 'north', b: 'north', c: 'south' })) {
    await cluster.settle(devices.put(`p/${id}`, { labels: { site } }));
  }
  const meters = ['a', 'b', 'c'].map((id, at) => fleet.connect('n1', `p/${id}`).publish('report', { w: 2 ** at }));
  await cluster.pass(1000);
  return { ...started, meters };
}

describe('a total', () => {
  for (const maxAge of ['', 'maxAge: -1, ']) {
    it(`keeps counting a silent device ${maxAge === '' ? 'without maxAge' : 'with maxAge: -1'}`, async () => {
      const text = `${head}total: { ${maxAge}every: 1d, properties: { n: { count: w } } }\nselect: value.properties\nto: /out`;
      const report = { atMs: 1000, topic: topicOf('silent'), value: { timeMs: 1000, properties: { w: 1 } } };
      const lines = await outputsOf(text, [report], { waitMs: 4 * 86_400_000 });
      assert.deepEqual(lines, Array(4).fill('/out {"n":1}'));
    });
  }

  it('uses the latest number of each device, until it expires', async () => {
    const results =
      '{ sum: { sum: m.w }, avg: { avg: m.w }, min: { min: m.w }, max: { max: m.w }, n: { count: m.w }, on: { sum: on } }';
    const text = `${head}total: { every: 10s, maxAge: 25s, properties: ${results} }\nselect: value.properties\nto: /out`;
    const report = (atMs: number, id: string, properties: object, more = {}) => ({
      atMs,
      topic: topicOf(id),
      value: { timeMs: atMs, properties, ...more },
    });
    const lines = await outputsOf(
      text,
      [
        report(1000, 'a', { m: { w: 9 } }),
        report(2000, 'a', { m: { w: 1 }, on: true }),
        report(3000, 'b', { m: { w: 5 }, on: false }),
        report(4000, 'a', { m: { w: 70 } }, { timeMs: 1500 }),
        report(5000, 'c', { m: { w: 'n/a' } }),
        report(6000, 'a', { other: 1 }),
        report(11_000, 'b', { m: { v: 230 } }, { partial: true }),
      ],
      { waitMs: 30_000 },
    );
    const both = '/out {"sum":6,"avg":3,"min":1,"max":5,"n":2,"on":1}';
    assert.deepEqual(lines, [
      '[handler-failed] total: m.w is not a number, so it is left out',
      both,
      both,
      '/out {"sum":5,"avg":5,"min":5,"max":5,"n":1}',
      '/out {"n":0}',
    ]);
  });

  const minuteMs = 60_000;
  const others = (w: number) => Array.from({ length: 70 }, (_, at) => [at * minuteMs + 1000, 'b', w] as const);
  for (const [what, raise, reports, changes] of [
    [
      'all meters fall silent',
      'w > 500',
      [
        [0, 'a', 400],
        [minuteMs - 1, 'b', 100],
        [minuteMs + 1, 'b', 200],
      ],
      ['raised 2'],
    ],
    ['one meter dies for good', 'w > 500', [[0, 'a', 400], ...others(200)], ['raised 1', 'cleared 63']],
    [
      'the others report less',
      'w > 500',
      [
        [0, 'a', 400],
        [1, 'b', 200],
        [5 * minuteMs - 1, 'b', 50],
      ],
      ['raised 1', 'cleared 5'],
    ],
    ['the limit is a lower one', 'w < 500', [[0, 'a', 400], ...others(200)], ['raised 63']],
    ['the alarm counts meters', 'n < 2', [[0, 'a', 400], ...others(200)], ['raised 3']],
  ] as const) {
    it(`changes an alarm only if the expired values would not matter, when ${what}`, async () => {
      const total = `${head}total: { every: 1m, maxAge: 2m, properties: { w: { sum: w }, n: { count: w } } }\nto: /total/{key}`;
      const alarm = `name: s\nfrom: /total/*\nalarm: { raise: value.properties.${raise} }\nto: /out\nselect: value.timeMs`;
      const events = reports.map(([atMs, id, w]) => ({
        atMs,
        topic: topicOf(id),
        value: { timeMs: atMs, properties: { w } },
      }));
      const lines = await outputsOf(`${total}\n---\n${alarm}`, events, { nowMs: 0, waitMs: 70 * minuteMs });
      const seen = lines.filter((line) => line.startsWith('/out ')).map((line) => JSON.parse(line.slice(5)));
      assert.deepEqual(
        seen.map(({ change, value }) => `${change} ${value / minuteMs}`),
        changes,
      );
    });
  }

  it('starts from the directory, and follows reports, labels and removals', async () => {
    const { cluster, node, devices, meters } = await startMeters();
    await startOn(cluster, published);
    assert.deepEqual(await totalsAfter(cluster, node, 3000), ['north 3/2', 'south 4/1']);
    meters[0]?.publish('report', { w: 8 });
    node.bus.publish(topicOf('b'), { timeMs: node.parts.clock.wallMs() - 60_000, properties: { w: 99 } });
    assert.deepEqual(await totalsAfter(cluster, node, 0), ['north 10/2', 'south 4/1']);
    await cluster.settle(devices.put('p/c', { labels: { site: 'north' } }));
    assert.deepEqual(await totalsAfter(cluster, node, 0), ['north 14/3', 'south 0/0']);
    await cluster.settle(devices.remove('p/a'));
    await cluster.settle(devices.put('p/a', { labels: { site: 'north' } }));
    assert.deepEqual(await totalsAfter(cluster, node, 0), ['north 6/2', 'south 0/0']);
    assert.deepEqual(await totalsAfter(cluster, node, 60_000), ['north 6/2']);
  });

  it('is correct after each node has died, and after all have stopped @slow', async () => {
    const { cluster, fleet } = await startMeters();
    await startOn(cluster, published);
    await cluster.pass(5000);
    for (const [name, other] of Object.entries({ n2: 'n1', n3: 'n1', n1: 'n2' })) {
      cluster.kill(name, 'reset');
      assert.deepEqual(await totalsAfter(cluster, cluster.node(other), 40_000), ['north 3/2', 'south 4/1']);
      await cluster.settle(fleet.start(name, voters));
      await startOn(cluster, published, [name]);
      await cluster.pass(10_000);
    }
    const names = ['n1', 'n2', 'n3'];
    await cluster.settle(Promise.all(names.map((name) => cluster.stop(name))));
    await cluster.settle(Promise.all(names.map((name) => fleet.start(name, voters))));
    await startOn(cluster, published);
    assert.deepEqual(await totalsAfter(cluster, cluster.node('n1'), 15_000), ['north 3/2', 'south 4/1']);
  });

  it('clears the alarm of a key that lost its devices while the rule did not run', async () => {
    const { cluster, node, devices } = await startMeters();
    const text = `${bySite}alarm: { raise: value.properties.w > 3 }`;
    const listAfter = async (passMs: number): Promise<string[]> => {
      await cluster.pass(passMs);
      return (await cluster.settle(clusterAlarms(node).list())).alarms.map((alarm) => alarm.key);
    };
    const started = await cluster.settle(runRuleText(node, text));
    assert.deepEqual(await listAfter(5000), ['south']);
    await cluster.settle(started.stop());
    await cluster.settle(devices.put('p/c', { labels: { site: 'north' } }));
    await cluster.settle(runRuleText(node, text));
    assert.deepEqual(await listAfter(10_000), ['north']);
  });

  it('includes only the devices of its tenant, is recorded like a report, and does not count itself @slow', async () => {
    const site = await TenantSite.start();
    const rule = `{ kind: rule, name: r, from: '/device/*/*/message/property/report', to: '/device/site/{key}/message/property/report',
  total: { every: 1s, maxAge: -1, properties: { w: { sum: w }, n: { count: w } } } }`;
    const pass = `{ kind: rule, name: pass, from: '/device/site/{id}/message/property/report', to: '/total/{id}' }`;
    for (const [tenant, w] of Object.entries({ acme: 1, zeta: 2 })) {
      await publish(await site.connect(`admin@${tenant}`, 'a'), 'p/a/report', JSON.stringify({ w }));
      const reply = await site.apply(`admin@${tenant}`, '{ kind: history, name: all }', rule, pass);
      assert.equal(reply.status, 200, reply.text);
    }
    assert.deepEqual(await totalsAfter(site.plant, site.node, 5000, '/$tenant/acme'), ['all 1/1']);
    assert.deepEqual(await totalsAfter(site.plant, site.node, 0, '/$tenant/zeta'), ['all 2/1']);
    assert.match(await site.read('admin@zeta', 'readings?device=site/all'), /"properties":\{"n":1,"w":2\}/);
    await site.read('admin@acme', 'devices/remove', { device: 'p/a' });
    assert.deepEqual(await totalsAfter(site.plant, site.node, 0, '/$tenant/acme'), ['all 0/0']);
  });

  it('reads the directory once in 30 s while it keeps losing events', async () => {
    const { cluster, node } = await startMeters();
    const { clock, logger } = node.parts;
    const compiled = compileRules([{ file: 'r.yaml', text: published }], clock);
    const [rule = assert.fail()] = compiled.kind === 'rules' ? compiled.rules : [];
    const feed = createDeviceFeed(toBuiltInNode(node), undefined);
    const seen: { readCount: number; lose?: () => void } = { readCount: 0 };
    const devices: DeviceFeed = {
      ...feed,
      follow: (patterns, onChange, onDoubt) => {
        seen.lose = () => onDoubt('loss');
        return feed.follow(patterns, onChange, onDoubt);
      },
      list: (patterns) => ((seen.readCount += 1), feed.list(patterns)),
    };
    const deps = { bus: node.bus, clock, logger, devices, account: undefined, heapLimitBytes: undefined };
    const total = new LiveTotal(
      { ...deps, monitor: new RuleMonitor('r', deps) },
      { rule, total: rule.total ?? assert.fail(), keyed: { state: { isPaused: true } } as KeyedRule },
    );
    for (let second = 0; second < 75; second += 1) {
      await cluster.pass(1000);
      seen.lose?.();
    }
    total.stop();
    assert.equal(seen.readCount, 3);
  });

  it('reports errors in its definition', () => {
    const total = 'total: { properties: { w: { sum: w } } }\n';
    for (const [text, expected] of [
      [`name: r\nfrom: /in/*\n${total}to: /out`, /2:7: expected the reports of devices for a total/],
      [`${head}${total}each: key\nto: /out`, /each beside total/],
      [`${head}${total}every: 1m\nto: /out`, /every beside total/],
      [`${head}${total}to: /out/{device}`, /4:\d+: .*device/],
      [`${head}total: { properties: { w: { mean: w } } }\nto: /out`, /one of sum, avg, min, max, count/],
      [`${head}total: { properties: { w: { sum: value.properties.w } } }\nto: /out`, /found an expression/],
      [`${head}total: { byLabel: site }\nto: /out`, /a field "properties"/],
    ] as const) {
      const result = compileRules([{ file: 'r.yaml', text }], new Simulator({ seed: 1 }));
      assert.match(result.kind === 'faulty' ? result.faults.map(formatRuleFileError).join('\n') : '', expected);
    }
  });
});
