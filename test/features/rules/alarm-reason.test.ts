import assert from 'node:assert/strict';
import type { ThingModel } from '../../../src/features/devices/api/product.ts';
import { findReasonText } from '../../../src/features/rules/api/alarm-value.ts';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import { outputsOf } from './dry-run-fixture.ts';

const room: ThingModel = {
  properties: {
    co2: { type: 'number', title: 'CO2', unit: '[ppm]' },
    t: { type: 'number', unit: 'Cel' },
    door: { type: 'boolean', title: 'Door is open' },
    ENERGY: { type: 'object', fields: { Power: { type: 'number', unit: 'W' } } },
    ...Object.fromEntries(['a', 'b', 'on', 'mode', 'cells'].map((name) => [name, { type: 'any' }] as const)),
  },
};

/** The changes of the alarms of a rule, in which `$` stands for the properties. */
async function changesOf(
  rule: string,
  reports: readonly object[],
  devices: readonly string[] = [],
  apartMs = 1000,
): Promise<readonly Alarm[]> {
  const events = reports.map((properties, at) => {
    const device = devices[at] ?? 'r1';
    const topic = `/device/room/${device}/message/property/report`;
    return { topic, value: { product: 'room', device, properties }, atMs: at * apartMs };
  });
  const text = `name: r\nfrom: /device/room/{device}/message/property/report\n${rule.replaceAll('$', 'value.properties')}`;
  const lines = await outputsOf(text, events, { language: { findModel: () => room } });
  return lines.map((line) => JSON.parse(line.replace(/^\/alarm\S+ /, '')));
}

describe('the reason of an alarm', () => {
  const report = { co2: 1864, a: 7, b: 0.1 + 0.2, on: false, mode: 'eco', cells: [3, 5], ENERGY: { Power: 2875 } };
  for (const [raise, reason] of [
    ['$.ENERGY.Power >= 2000', 'ENERGY.Power is 2,875 W, at or above 2,000'],
    ['valueAt($, "ENERGY.Power") > 2 * 1000', 'ENERGY.Power is 2,875 W, above 2,000'],
    ['-5 < $["a"]', 'a is 7, above -5'],
    ['!($.a < 5)', 'a is 7, at or above 5'],
    ['$.a < 5 || $.a > 6', 'a is 7, above 6'],
    ['($.on && $.a > 1) || $.b < 1', 'b is 0.3, below 1'],
    ['has($.a) && !$.on && $.a > 1', 'a is 7, above 1 and on is false'],
    ['$.a > settings.?limit.orValue(6)', 'a is 7, above 6'],
    ['$.a > ($.mode == "eco" ? 5 : 9)', 'a is 7, above 5 and mode is "eco"'],
    ['$.mode != settings.?pin.orValue("1234")', 'mode is "eco"'],
    ['$.a - $.b > 5', 'a - b is 6.7, above 5 and a is 7 and b is 0.3'],
    ['$.cells[1] > 4', 'cells.1 is 5, above 4'],
    ['$.cells.exists(one, one > 4)', 'cells is [3,5]'],
    ['bits($.a, 1, 1) > 0', 'a is 7'],
    ['true', undefined],
  ]) {
    it(`is ${reason} for ${raise}`, async () => {
      const [alarm = assert.fail()] = await changesOf(`each: device\nalarm: { raise: '${raise}' }`, [report]);
      assert.equal(alarm.reason, reason);
    });
  }

  for (const [rule, reason] of [
    ['alarm: { raise: $.co2 > 1000, for: 15m }', 'CO2 is 1,864 ppm, above 1,000 for 15 min'],
    ['alarm: { raise: $.co2 > 1000, times: 2, within: 1h }', 'CO2 is 1,864 ppm, above 1,000, 2 times in 1 h'],
    ['alarm: { silent: \'settings.?wait.orValue("30s")\' }', 'silent for 30 s'],
    [
      'alarm: { raise: $.co2 > previous.properties.co2 }',
      'CO2 is 1,864 ppm, above 1,200 and previous co2 is 1,200 ppm',
    ],
    [
      'window: 1m\naggregate: { mean: { avg: $.co2 } }\nalarm: { raise: mean > 1000 }',
      'mean is 1,532 ppm, above 1,000',
    ],
    ['window: 1m\nalarm: { raise: count > 1 }', 'count is 2, above 1'],
    ['where: previous == null || $.co2 != previous.properties.co2\nalarm: { silent: 5s }', 'no change of CO2 for 5 s'],
    ['where: has($.co2)\nalarm: { silent: 6s }', 'no report of CO2 for 6 s'],
    ['where: $.co2 > 0\nalarm: { silent: 7s }', 'no matching report of CO2 for 7 s'],
    ['where: value.device != "test"\nalarm: { silent: 8s }', 'silent for 8 s'],
  ]) {
    it(`is ${reason}`, async () => {
      assert.equal((await changesOf(`each: device\n${rule}`, [{ co2: 1200 }, report]))[0]?.reason, reason);
    });
  }

  it('gives a total the unit of its property', async () => {
    const rule = 'total: { every: 1m, properties: { top: { max: co2 } } }\nalarm: { raise: $.top > 1000 }';
    assert.equal((await changesOf(rule, [report]))[0]?.reason, 'top is 1,864 ppm, above 1,000');
  });

  it('gives a total the title of the property with the same name', async () => {
    const rule = 'total: { every: 1m, properties: { co2: { max: co2 } } }\nalarm: { raise: $.co2 > 1000 }';
    assert.equal((await changesOf(rule, [report]))[0]?.reason, 'CO2 is 1,864 ppm, above 1,000');
  });

  it('is preserved when the alarm changes severity or clears, with the newer value appended', async () => {
    const rule = 'each: device\nalarm: { raise: $.co2 > 1000, severity: { critical: $.co2 > 2000 } }';
    const changes = await changesOf(rule, [{ co2: 1100 }, { co2: 2500 }, { co2: 600 }]);
    assert.deepEqual(
      changes.map((alarm) => findReasonText(alarm)),
      [
        'CO2 is 1,100 ppm, above 1,000',
        'CO2 was 1,100 ppm, above 1,000, now 2,500 ppm',
        'CO2 was 1,100 ppm, above 1,000, peak 2,500 ppm, now 600 ppm',
      ],
    );
    assert.deepEqual(changes[2]?.readings, [
      { name: 'CO2', property: 'co2', value: 1100, unit: 'ppm', limit: 1000, current: 600, peak: 2500 },
    ]);
  });

  for (const [alarm, values, texts] of [
    [
      'raise: $.t < 2 || $.t > 8',
      [1.5, 25, 12, 5],
      ['t was 1.5 °C, below 2, now 12 °C', 't was 1.5 °C, below 2, peak 25 °C, now 5 °C'],
    ],
    [
      'raise: $.t < 2, clear: $.t > 4',
      [1.5, -3, 3, 30],
      ['t was 1.5 °C, below 2, now 3 °C', 't was 1.5 °C, below 2, lowest -3 °C, now 30 °C'],
    ],
    [
      'raise: $.t > 8 && $.t < 100',
      [9, 10, 9, 999],
      ['t is 9 °C, above 8', 't was 9 °C, above 8, peak 10 °C, now 999 °C'],
    ],
    [
      'raise: double($.t) > 8',
      ['9', '11', null, '1'],
      ['t was 9 °C, above 8, now 11 °C', 't was 9 °C, above 8, peak 11 °C, now 1 °C'],
    ],
    [
      'raise: $.t * 2.0 > 8',
      [5, 7, 6, 1],
      [/, now t \* 2\S* 12, t 6 °C$/, /, peak t \* 2\S* 14, now t \* 2\S* 2, t 1 °C$/],
    ],
  ] as const) {
    it(`has the current value in a reminder, and the peak at the end: ${alarm}`, async () => {
      const changes = await changesOf(
        `each: device\nalarm: { ${alarm}, repeat: 150s }`,
        values.map((t) => ({ t })),
        [],
        60_000,
      );
      assert.deepEqual(
        changes.map(({ change }) => change),
        ['raised', 'repeated', 'cleared'],
      );
      for (const [at, expected] of texts.entries()) {
        const text = findReasonText(changes[at + 1] ?? assert.fail()) ?? '';
        if (typeof expected === 'string') assert.equal(text, expected);
        else assert.match(text, expected);
      }
    });
  }

  it('follows the aggregate of a window', async () => {
    const rule = 'each: device\nwindow: 1s\naggregate: { top: { max: $.t } }\nalarm: { raise: top > 8 }';
    const changes = await changesOf(rule, [{ t: 9 }, { t: 20 }, { t: 5 }]);
    assert.equal(findReasonText(changes[1] ?? assert.fail()), 'top was 9 °C, above 8, peak 20 °C, now 5 °C');
  });

  it('does not take the current value from another device that shares the key', async () => {
    const rule = 'alarm: { raise: $.t > 8, repeat: 90s }';
    const [, reminder] = await changesOf(rule, [{ t: 9 }, { t: 20 }, { t: 1 }], ['r1', 'r2', 'r1'], 60_000);
    assert.equal(findReasonText(reminder ?? assert.fail()), 't is 9 °C, above 8');
  });

  it('leaves a title alone that is a sentence, and a number that may be a code', async () => {
    const [, door] = await changesOf('alarm: { raise: $.door }', [{ door: true }, { door: false }]);
    assert.equal(findReasonText(door ?? assert.fail()), '"Door is open" was true, now false');
    assert.equal(
      findReasonText({ reason: 'Door is open is true', value: null, active: false }),
      'Door is open was true',
    );
    assert.equal((await changesOf('alarm: { raise: $.a > 0 }', [{ a: 40_012 }]))[0]?.reason, 'a is 40012, above 0');
  });

  it('is not carried over to another device that shares the key', async () => {
    const [, end] = await changesOf('alarm: { raise: $.a > 1 }', [{ a: 2 }, { a: 0 }], ['r1', 'r2']);
    assert.deepEqual([end?.device, end?.reason, end?.readings], ['room/r2', undefined, undefined]);
  });

  it('truncates a long string', async () => {
    const [alarm] = await changesOf('alarm: { raise: $.mode != "" }', [{ mode: 'x'.repeat(4000) }]);
    assert.match(alarm?.reason ?? '', /^mode is "x{77}…"$/);
  });

  for (const [raise, texts] of [
    ['value.state == "offline"', ['offline (left)', 'offline (left), now online']],
    ['value.wanted.state == "refused"', ['wanted.state is "refused"', 'wanted.state was "refused", now "pending"']],
    [
      'value.state == "offline" && value.wanted.state == "refused"',
      ['offline (left) and wanted.state is "refused"', 'offline (left) and wanted.state was "refused", now online'],
    ],
  ] as const) {
    it(`follows the condition ${raise} on the state of a device`, async () => {
      const events = [
        { device: 'room/r1', sinceMs: 1, state: 'offline', reason: 'left', wanted: { state: 'refused' } },
        { device: 'room/r1', sinceMs: 2, state: 'online', wanted: { state: 'pending' } },
      ].map((value, at) => ({ topic: '/device-state/room/r1', value, atMs: at * 1000 }));
      const lines = await outputsOf(
        `name: r\nfrom: /device-state/room/{device}\neach: device\nalarm: { raise: '${raise}' }`,
        events,
      );
      assert.deepEqual(
        lines.map((line) => findReasonText(JSON.parse(line.replace(/^\/alarm\S+ /, '')))),
        texts,
      );
    });
  }
});
