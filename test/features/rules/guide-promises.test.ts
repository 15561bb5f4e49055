/** Statements of the guides to rules and alarms that no example block shows. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { textToBytes } from '../../../src/base/text.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import type { DryRunEvent } from '../../../src/features/rules/rule-view.ts';
import { readDryRunDevices } from '../../../src/features/rules/dry-run/dry-run-devices.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { runBlock } from '../../docs/run-block.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { runRuleText } from './cluster-rules.ts';
import { head, LocalRule } from './state/local-rule.ts';
import { outputsOf } from './dry-run-fixture.ts';

const alarms = 'docs/guide/alarms.md';
const minuteMs = 60_000;
const report = (device: string, properties: object, atMs = 0): DryRunEvent => ({
  topic: `/device/${device}/message/property/report`,
  value: { properties },
  atMs,
});

describe('a rule, as its guide says', () => {
  it('filters out an event with a missing field instead of failing, if it checks with has', async () => {
    const rule = await LocalRule.start(`${head}where: has(value.t) && value.t > 80\nto: /out/x`);
    rule.send('a', {}, { t: 81 });
    assert.deepEqual(
      [await rule.pass(1), rule.stats.counters.filtered, rule.stats.counters.failed],
      [[{ t: 81 }], 1, 0],
    );
  });

  it('runs no onFailure and publishes nothing for an error in where, and keeps its cause', async () => {
    const rule = await LocalRule.start(`${head}where: value.t > 80\nto: /out/x\nonFailure: [{ to: /out/failed }]`);
    const topics: string[] = [];
    rule.bus.subscribe('/**', ({ topic }) => void topics.push(topic));
    rule.send('a', {});
    await rule.pass(1000);
    assert.deepEqual([topics, rule.stats.counters.failed, rule.stats.lastError?.event?.topic], [['/in/a'], 1, '/in/a']);
  });

  it('gets each event that it selects, also if another rule selects it too', async () => {
    const rule = await LocalRule.start(
      `${head}select: 1\nto: /out/x\n---\nname: s\nfrom: /in/*\nselect: 2\nto: /out/y`,
    );
    rule.send('a', 0);
    assert.deepEqual(new Set(await rule.pass(1)), new Set([1, 2]));
  });

  for (const state of ['', 'each: device\n']) {
    it(`stops a feedback loop after 16 rounds, with ${JSON.stringify(state)}`, async () => {
      const rule = await LocalRule.start(`name: r\nfrom: /in/{device}\n${state}to: /in/{device}`);
      rule.send('a', 0);
      await rule.simulator.runAsync(minuteMs);
      assert.equal(rule.stats.counters.published, 16);
      assert.match(rule.stats.lastError?.message ?? '', /call-depth/);
    });
  }

  it('continues a feedback loop through a window, whose result resets the hop count', async () => {
    const rule = await LocalRule.start(`${head}window: 1s\nto: /in/{device}`);
    rule.send('a', 0);
    await rule.simulator.runAsync(minuteMs);
    assert.deepEqual([rule.stats.counters.published, rule.stats.counters.failed], [60, 0]);
  });

  it('aligns the end of a window to the clock', async () => {
    const rule = await LocalRule.start(`${head}window: 5m\nto: /out/x`, { startsAt: '2026-01-05T10:03:00Z' });
    rule.send('a', 1);
    assert.deepEqual([await rule.pass(2 * minuteMs - 1), await rule.pass(1)], [[], [{ count: 1 }]]);
  });

  it('shares one window between same-named devices of two tenants, unless the key includes the tenant', async () => {
    const events = ['acme', 'zeta'].map((tenant) => ({ topic: `/$tenant/${tenant}/boiler/b1`, value: 1, atMs: 0 }));
    const outputsBy = (each: string): Promise<readonly string[]> =>
      outputsOf(`name: r\nfrom: /$tenant/{tenant}/boiler/{id}\neach: ${each}\nwindow: 1m\nto: /out/{key}`, events);
    assert.deepEqual(await outputsBy('id'), ['/out/b1 {"count":2}']);
    assert.deepEqual((await outputsBy('tenant + "." + id')).toSorted(), [
      '/out/acme.b1 {"count":1}',
      '/out/zeta.b1 {"count":1}',
    ]);
  });

  it('averages over the devices of a site', async () => {
    const text = `name: r\nfrom: /device/m/{device}/message/**\neach: labels.site\nwindow: 1m
aggregate: { mean: { avg: value.properties.t } }\nto: /out/{key}`;
    const devices = readDryRunDevices({ 'm/a': { labels: { site: 'x' } }, 'm/b': { labels: { site: 'x' } } });
    const events = [report('m/a', { t: 1 }), report('m/b', { t: 3 })];
    assert.deepEqual(await outputsOf(text, events, { devices }), ['/out/x {"mean":2}']);
  });

  it('keeps the QoS, the retain flag and the user properties of an MQTT message that it republishes', async () => {
    const rule = await LocalRule.start('name: r\nfrom: /mqtt/raw\nselect: json(value)\nto: /mqtt/clean');
    const headers = { 'mqtt-qos': '1', 'mqtt-retain': '1', unit: 'C' };
    const got: unknown[] = [];
    rule.bus.subscribe('/mqtt/*', (event) => void got.push([event.topic, event.headers]));
    rule.bus.publish('/mqtt/raw', textToBytes('1'), { headers });
    await rule.pass(1);
    assert.deepEqual(
      new Set(got),
      new Set([
        ['/mqtt/raw', headers],
        ['/mqtt/clean', { ...headers, 'rule-hops': '1' }],
      ]),
    );
  });
});

describe('an alarm, as its guide says', () => {
  it('with for is raised after three bad readings in a row, or after one followed by silence', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: value, for: 25s }`);
    const changes: string[][] = [];
    rule.send('stops', true);
    for (const isBad of [true, true, false, true, true, true]) {
      rule.send('a', isBad);
      changes.push(await rule.changes(10_000));
    }
    assert.deepEqual(changes, [[], [], ['stops raised'], [], [], ['a raised']]);
  });

  for (const [when, expected] of [
    ['too low or too high', [[], ['a raised'], ['a cleared'], ['a raised'], []]],
    ['higher than the one before', [[], [], ['a raised'], [], ['a cleared']]],
  ] as const) {
    it(`is raised by the row of the table for a value that is ${when}`, async () => {
      const [, raise = ''] = new RegExp(`${when} \\| \`(.*)\``).exec(readFileSync(alarms, 'utf8')) ?? [];
      const rule = await LocalRule.start(`${head}alarm:\n  ${raise.replaceAll('\\|', '|')}`);
      const changes: string[][] = [];
      for (const level of [10, 4, 20, 31, 31]) {
        rule.send('a', { properties: { level } });
        changes.push(await rule.changes(1000));
      }
      assert.deepEqual(changes, expected);
    });
  }

  it('is raised and acknowledged separately for each error bit', async () => {
    const ofBit = (bit: number): string =>
      `${head.replace('r', `r${bit}`)}alarm: { raise: 'bits(value, ${bit}, 1) > 0' }`;
    const events = [
      { topic: '/in/a', value: 0b1001 },
      { topic: '/alarm/r3/a/acknowledge', value: {}, request: true },
    ];
    const lines = await outputsOf([0, 2, 3].map(ofBit).join('\n---\n'), events);
    assert.deepEqual(lines.map((line) => line.replace(/\{.*"change":"(\w+)".*/, '$1')).toSorted(), [
      '/alarm/r0/a raised',
      '/alarm/r3/a raised',
      '/alarm/r3/a seen',
    ]);
  });

  it('is raised only by a report at night, and lasts into the day', async () => {
    const nowMs = Date.parse('2026-01-05T23:00+01:00');
    const events = [true, true, true, false].map((open, at) =>
      report('door/d', { open }, nowMs + ([0, 90, 480, 490][at] ?? 0) * minuteMs),
    );
    const lines = await outputsOf(readNamedBlock(alarms, 'door-at-night'), events, { nowMs });
    assert.deepEqual(
      lines.map((line) => line.replace(/.*"change":"(\w+)".*"atMs":(\d+).*/, '$1 $2')),
      [`raised ${nowMs + 90 * minuteMs}`, `cleared ${nowMs + 490 * minuteMs}`],
    );
  });

  it('is announced with the fields of the example', async () => {
    const nowMs = 1_767_607_200_000;
    const text = `${readNamedBlock(alarms, 'leak')}\nselect: value.properties`;
    const [line = ''] = await outputsOf(text, [report('leak/k1', { wet: true }, nowMs)], { nowMs, waitMs: 0 });
    assert.deepEqual(JSON.parse(line.replace('/alarm/leak/k1 ', '')), JSON.parse(readNamedBlock(alarms, 'event')));
  });

  it('runs a step with if only for the change that it names', async () => {
    const rule = await LocalRule.start(
      `${head}alarm: { raise: value }\nsteps: [{ if: alarm.change == "raised", to: /out/x, select: alarm.key }]`,
    );
    rule.send('a', true, false);
    assert.deepEqual(
      (await rule.pass(1)).filter((output) => typeof output === 'string'),
      ['a'],
    );
  });

  it('sends a mail to the owner of its device, with a readable time', async () => {
    const text = `name: r\nfrom: /device/leak/{device}/message/**\neach: device\nalarm: { raise: true }
notify:
  mail: { server: 'smtp://mail.test', from: a@x.test, to: '{labels.owner}' }
  text: '{isoTime(alarm.raisedMs, "Europe/Berlin")}'`;
    const [nowMs, time] = [1_767_607_200_000, '2026-01-05T11:00:00.000+01:00'];
    const devices = readDryRunDevices({ 'leak/k': { labels: { owner: 'ann@x.test' } } });
    const lines = await outputsOf(text, [report('leak/k', {}, nowMs)], { devices, nowMs });
    assert.equal(lines.at(-1), `ann@x.test {"subject":"${time}","text":"${time}"}`);
  });

  for (const [repeat = '', ...expected] of [
    ['', 'raised minor', 'severity critical', 'cleared critical', 'raised minor'],
    [', repeat: 40m', 'raised minor', 'severity critical', 'cleared critical', 'raised minor', 'repeated minor'],
  ]) {
    it(`notifies once per every interval for each severity and for its clearing${repeat}`, async () => {
      const text = `${head}alarm: { raise: value > 0, severity: { critical: value > 1, minor: true }${repeat} }
notify: { webhook: 'http://chat.test', text: '{alarm.change} {alarm.severity}', body: text, every: 15m }`;
      const events = [1, 2, 0, 1].map((value, at) => ({ topic: '/in/a', value, atMs: at * minuteMs }));
      const lines = await outputsOf(text, events);
      assert.deepEqual(
        lines.flatMap((line) => /^POST \S+ "(.*)"/.exec(line)?.slice(1) ?? []),
        expected,
      );
    });
  }

  it('is acknowledged and muted by the programs of the guide, and leaves the list when it clears', async () => {
    const cluster = new SimCluster(1, ['a', 'desk']);
    await cluster.startAll();
    const [node, desk] = [cluster.node('a'), clusterAlarms(cluster.node('desk'))];
    await cluster.settle(runRuleText(node, readNamedBlock(alarms, 'leak')));
    const send = (wet: boolean, ...ids: string[]): Promise<void> => {
      for (const id of ids) node.bus.publish(`/device/leak/${id}/message/property/report`, { properties: { wet } });
      return cluster.pass(2000);
    };
    const list = async (): Promise<unknown[]> =>
      (await cluster.settle(desk.list())).alarms.map(({ key, by, muted }) => [key, by, muted !== undefined]);
    const run = async (name: string, own: object = {}): Promise<void> => {
      const given = { createNode: () => ({ start: () => undefined }), clusterAlarms: () => ({ ...desk, ...own }) };
      const text = `const run = async () => {\n${readNamedBlock(alarms, name)}\n};`;
      await cluster.settle((await runBlock<() => Promise<void>>(text, given, 'run'))());
    };
    await send(true, 'k1', 'k2', 'k3');
    await send(false, 'k3');
    await run('acknowledge-all');
    let during: unknown;
    await run('mute-in-program', {
      unmute: async (id: string) => {
        during = (await desk.list()).alarms.map(({ muted }) => muted?.id === id);
        await desk.unmute(id);
      },
    });
    assert.deepEqual(during, [true, true]);
    assert.deepEqual(await list(), [
      ['k1', 'ann', false],
      ['k2', 'ann', false],
    ]);
  });
});
