import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { textToBytes } from '../../../src/base/text.ts';
import type { DryRunEvent } from '../../../src/features/rules/rule-view.ts';
import { readDryRunDevices } from '../../../src/features/rules/dry-run/dry-run-devices.ts';
import { findAllBlocks, readNamedBlock } from '../../docs/snippets.ts';
import { outputsOf } from './dry-run-fixture.ts';

const report = (device: string, properties: object): DryRunEvent => ({
  topic: `/device/${device}/message/property/report`,
  value: { properties },
});
const demo = (temperature: number): DryRunEvent => ({ topic: '/demo/a', value: { temperature, mode: 'eco' } });
const mqtt = (topic: string, text: string): DryRunEvent => ({ topic: `/mqtt/${topic}`, value: textToBytes(text) });
const boiler = (id: string, temperature: number, atMs = 0): DryRunEvent => ({
  ...report(`boiler/${id}`, { temperature }),
  atMs,
});
const hall = '{"room":"hall","temperature":31}';

/** By the name of the block: events, and the beginning of each output. */
const cases: Readonly<Record<string, readonly [DryRunEvent[], ...string[]]>> = {
  hot: [[boiler('b1', 85), boiler('b1', 70)], '/hot/b1 {"boiler":"b1","celsius":85}', 'where is false: 70 > 80'],
  'hot-once': [
    [boiler('b1', 85), boiler('b1', 86, 1000), boiler('b2', 87, 2000), boiler('b1', 88, 61_000)],
    '/hot/b1 {"boiler":"b1","celsius":85}',
    '/hot/b2 {"boiler":"b2","celsius":87}',
    '/hot/b1 {"boiler":"b1","celsius":88}',
  ],
  'hot-average': [[boiler('b1', 79), boiler('b1', 85), boiler('b2', 80)], '/hot/b1 {"celsius":82,"samples":2}'],
  'add-room': [[mqtt('raw/hall', '{"t":1}')], '/mqtt/clean/hall {"t":1,"room":"hall"}'],
  'running-total': [
    [2, 3].map((liters) => report('meter/a', { liters })),
    '/water/a {"total":2}',
    '/water/a {"total":5}',
  ],
  'event-time': [
    [70, 80].map((temperature, index) => ({
      ...boiler('b1', temperature, Date.UTC(2026, 0, 5, 11)),
      value: { timeMs: Date.UTC(2026, 0, 5, 10, 1 + 5 * index), properties: { temperature } },
    })),
    '/average/b1 {"celsius":70}',
    '/average/b1 {"celsius":80}',
  ],
  'pipe-loss': [[report('meter/m1', { flow: 9 }), report('meter/m2', { flow: 7 })], '/pipe/loss {"loss":2}'],
  'hot-limit': [
    [boiler('b1', 85), boiler('b2', 85), boiler('b1', 95, 400_000)],
    '/hot/b2 {"celsius":85,"site":null}',
    '/hot/b1 {"celsius":95,"site":"north"}',
  ],
  'site-power': [
    [
      ...[5, 7].map((watts) => ({ ...report('meter/a', { watts }), atMs: 0 })),
      report('meter/b', { watts: 1 }),
      { ...report('meter/b', { watts: 2 }), atMs: 90_000 },
    ],
    ...Array.from({ length: 61 }, (_, index) => {
      const minute = index + 1;
      const [watts, meters] = minute === 1 ? [8, 2] : minute <= 15 ? [9, 2] : minute === 16 ? [2, 1] : [undefined, 0];
      const withExpired = minute === 16 ? { watts: 9 } : undefined;
      const total = JSON.stringify({ timeMs: minute * 60_000, properties: { watts, meters }, withExpired });
      return `/device/site/north/message/property/report ${total}`;
    }),
  ],
  debounce: [
    [0, 100_000, 200_000, 400_000].map((atMs) => ({ ...mqtt('room/a/motion', ''), atMs })),
    '/mqtt/room/a/light "OFF"',
    '/mqtt/room/a/light "OFF"',
  ],
  refill: [
    [report('tank/t', { level: 5 })],
    'warehouse/stock {"tank":"t"}',
    'refills {"tank":"t","stock":500}',
    '/device/pump/t/command/start',
  ],
  'to-erp': [[report('meter/a%2Fb?', { total: 1 })], 'PUT https://erp.example.com/meters/a%2Fb%3F {"total":1}'],
  'leak-mail': [
    [true, false, true].map((wet) => report('leak/k', { wet })),
    '/alarm/leak-mail/k',
    'ann@example.com, bob@example.com {"subject":"Leak at k: raised"',
    '/alarm/leak-mail/k',
    'ann@example.com, bob@example.com {"subject":"Leak at k: cleared"',
    '/alarm/leak-mail/k',
    'ann@example.com, bob@example.com {"subject":"Leak at k: raised"',
  ],
  'remember-limit': [
    [{ topic: '/limit/b', value: 8 }, report('boiler/b', { temperature: 9 })],
    'limits b 8',
    '/above/b',
  ],
  filter: [[demo(30), demo(40)], 'where is false: 30 > 30', '/hot {"deviceId":"a","f":104}'],
  mean: [[demo(1), demo(3)], '/mean/a {"mean":2,"n":2}'],
  lag: [
    [demo(1), demo(1), demo(3)],
    'where is false: previous != null',
    'where is false: 1 != 1',
    '/rise/a {"rise":2}',
  ],
  join: [[{ topic: '/limits/a', value: { max: 5 } }, demo(1)], '/joined/a {"temperature":1,"max":5}'],
  unnest: [[{ topic: '/batch/a', value: { readings: [1, 0, 2] } }], '/reading/a 1', '/reading/a 2'],
  'hot-room': [
    [mqtt('room/hall/state', hall), mqtt('room/hall/state', hall)],
    `/mqtt/alerts/hall ${hall}`,
    `POST https://example.com/alerts ${hall}`,
  ],
  deadband: [
    ['20', '20.25', '20.5'].map((text) => mqtt('room/a/temperature', text)),
    '/mqtt/changed/a 20',
    'where is false: 20 == null || 0.25 >= 0.5',
    '/mqtt/changed/a 20.5',
  ],
  watchdog: [[mqtt('room/a/state', '')], '/alarm/watchdog/a {"id":"watchdog/a/600000"'],
  doorbell: [[mqtt('door/button', '')], '/mqtt/door/light "ON"', '/mqtt/door/light "OFF"'],
};

describe('the guides to rules, steps, SQL and Node-RED', () => {
  const blocks = ['guide/rules', 'guide/rule-steps', 'reference/from/rules'].flatMap((page) =>
    findAllBlocks(`docs/${page}.md`),
  );
  const sql = readFileSync('docs/reference/from/rules.md', 'utf8');

  const north = { labels: { site: 'north' } };
  const devices = readDryRunDevices({
    'boiler/b1': { settings: { limit: '90' }, ...north },
    'meter/a': north,
    'meter/b': north,
  });

  it('have a schedule that fires on working days', async () => {
    const nowMs = Date.parse('2026-01-09T00:00:00Z');
    assert.deepEqual(
      await outputsOf(readNamedBlock('docs/guide/rules.md', 'morning'), [], { nowMs, waitMs: 4 * 86_400_000 }),
      ['09', '12'].map((day) => `/shift/begins {"timeMs":${Date.parse(`2026-01-${day}T06:00:00Z`)}}`),
    );
  });

  it('have a schedule that polls every five minutes', async () => {
    const answers = { login: { body: { access_token: 't' } }, weather: { body: 7 } };
    const text = readNamedBlock('docs/guide/rule-steps.md', 'poll');
    const lines = await outputsOf(text, [], { answers, nowMs: 1, waitMs: 600_000 });
    assert.deepEqual(
      lines.filter((line) => line.startsWith('/weather')),
      ['/weather/berlin 7', '/weather/berlin 7'],
    );
  });

  it('have an alarm that clears at a lower limit than it is raised at', async () => {
    const events = [81, 78, 82, 74].map((temperature) => boiler('b1', temperature));
    const lines = await outputsOf(readNamedBlock('docs/guide/alarms.md', 'boiler-hot'), events);
    assert.deepEqual(
      lines.map((line) => line.replace(/\{.*"change":"(\w+)".*"temperature":(\d+).*/, '$1 $2')),
      ['/alarm/boiler-hot/b1 raised 81', '/alarm/boiler-hot/b1 cleared 74'],
    );
  });

  for (const { text, name = '' } of blocks.filter((block) => block.info === 'yaml' && !/^at:/m.test(block.text))) {
    it(`have a rule ${name} that does what they say`, async () => {
      const [events, ...expected] = cases[name] ?? assert.fail('add a case');
      const lines = await outputsOf(text, events, { answers: { stock: { liters: 500 } }, devices });
      assert.deepEqual(
        lines.map((line, index) => line.slice(0, expected[index]?.length)),
        expected,
      );
    });
  }

  it('give the right result for each expression', async () => {
    const rows = [...sql.matchAll(/\| `([^`]+)` \| `((?!window)[^`]+)` \|$/gm)];
    assert.ok(rows.length > 15);
    const event = { atMs: 1, topic: '/demo/b1', value: { t: 21.5, name: 'Boiler', tags: ['a', 'b'] } };
    for (const [, expression = '', result = ''] of rows) {
      const text = `name: r\nfrom: /demo/*\nto: /out\nselect: '${expression.replaceAll('\\|', '|')}'`;
      assert.deepEqual(await outputsOf(text, [event]), [`/out ${result}`], expression);
    }
  });

  it('show windows that count their events @slow', async () => {
    const events = Array.from({ length: 20 }, () => demo(1));
    const counts: number[] = [];
    for (const [, window = ''] of sql.matchAll(/`(window: [^`]+)`/g)) {
      const lines = await outputsOf(`name: r\nfrom: /demo/*\nto: /out\naggregate: { n: count }\n${window}`, events);
      counts.push(lines.filter((line) => line === '/out {"n":20}').length);
    }
    assert.deepEqual(counts, [1, 2, 1, 1, 60]);
  });
});
