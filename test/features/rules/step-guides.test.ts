import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { textToBytes } from '../../../src/core/text.js';
import type { TrialEvent } from '../../../src/features/rules/rule-view.js';
import { findAllBlocks } from '../../docs/snippets.js';
import { outputsOf } from './trial-fixture.js';

const report = (device: string, properties: object): TrialEvent => ({
  topic: `/device/${device}/message/property/report`,
  value: { properties },
});
const demo = (temperature: number): TrialEvent => ({ topic: '/demo/a', value: { temperature, mode: 'eco' } });
const mqtt = (topic: string, text: string): TrialEvent => ({ topic: `/mqtt/${topic}`, value: textToBytes(text) });
const hall = '{"room":"hall","temperature":31}';

/** By the name of the rule: events, and the beginning of each output. */
const cases: Readonly<Record<string, readonly [TrialEvent[], ...string[]]>> = {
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

describe('the guides to steps, SQL and Node-RED', () => {
  const blocks = ['rule-steps', 'rules-from-sql', 'from-node-red'].flatMap((page) =>
    findAllBlocks(`docs/guide/${page}.md`),
  );
  const sql = readFileSync('docs/guide/rules-from-sql.md', 'utf8');

  for (const { text } of blocks.filter(({ info }) => info === 'yaml')) {
    const name = /^name: (\S+)/.exec(text)?.[1] ?? '';
    it(`have a rule ${name} that does what they say`, async () => {
      const [events, ...expected] = cases[name] ?? assert.fail('add a case');
      const lines = await outputsOf(text, events, { answers: { stock: { liters: 500 } } });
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
