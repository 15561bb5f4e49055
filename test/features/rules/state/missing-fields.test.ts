import assert from 'node:assert/strict';
import { findHint } from '../../../../src/features/rules/check/rule-hints.ts';
import { ruleContract } from '../../../../src/features/rules/operations.ts';
import { startFleet } from '../../devices/directory/fleet-fixture.ts';
import { runRuleText } from '../cluster-rules.ts';
import { createMachine, toEvent } from '../machine/machine-fixture.ts';
import { head, LocalRule } from './local-rule.ts';

describe('a report without the field of an alarm', () => {
  const conditions: readonly (readonly [string, object, boolean | undefined])[] = [
    ['value.t > 80', {}, undefined],
    ['value["t"] > 80', {}, undefined],
    ['value.t > 80', { t: null }, undefined],
    ['value.t == "open"', { t: null }, undefined],
    ['value.a.t > 80', { a: null }, undefined],
    ['has(value.t) && value.t > 80', { t: null }, undefined],
    ['value.t != null && value.t > 80', { t: null }, undefined],
    ['(has(value.t) && value.t > 80) || (has(value.p) && value.p > 5)', { t: null, p: 2 }, false],
    ['value.t == null', { t: null }, true],
    ['value.t == null || value.t > 80', { t: null }, true],
    ['value.t != null', { t: null }, false],
    ['has(value.t) && value.t > 80', {}, undefined],
    ['value.p > 1 && has(value.t) && (value.t + 1) * 2 > (80)', {}, undefined],
    ['value.p > 1 && has(value.t) && value.t > 80', { p: 2 }, false],
    ['has(value.a.t) && value.a.t > 80', { a: { p: 2 } }, undefined],
    ['value.t > 80 && !(has(value.service) && value.service == true)', { t: 95 }, true],
    ['value.t > 80 && valueAt(value, "mode") != "test"', { t: 95 }, true],
    ['!(has(value.t) && value.t < 80)', {}, true],
    ['(has(value.t) && value.t > 80) || (has(value.p) && value.p > 5)', { t: 20 }, false],
    ['(has(value.t) && value.t > 80) || (has(value.p) && value.p > 5)', {}, undefined],
    ['has(value.fault) || (has(value.t) && value.t > 80)', {}, false],
    ['value.?fault.orValue(0) > 0 || (has(value.t) && value.t > 80)', {}, false],
    ['"t" in value && value.t > 80', {}, undefined],
    ['has(value.a) && has(value.a.t) && value.a.t > 80', {}, undefined],
    ['valueAt(value, "a.t") != null && valueAt(value, "a.t") > 80', { a: {} }, undefined],
    ['valueAt(value, "a.t") == "open"', { a: {} }, false],
    ['!(value.t < 80)', {}, undefined],
    ['value.p > 1 ? value.t > 80 : false', { p: 2 }, undefined],
    ['value.t > 80 || (value.p + 1) * 2 > (5)', { p: 2 }, true],
    ['value.t > 80 || value.p > 5', { p: 2 }, undefined],
    ['has(value.t) && value.t > 80 && value.p > 5', { p: 2 }, false],
    ['has(value.t)', {}, false],
    ['has(value.t) && value.p > 1', { p: 2 }, false],
    ['!has(value.t) || value.t > 80', {}, true],
    ['has(value.t) ? value.t > 80 : false', {}, false],
    ['value.?t.orValue(0) > 80', {}, false],
    ['valueAt(value, "t") == null', {}, true],
  ];
  for (const [raise, value, expected] of conditions) {
    it(`makes ${raise} ${expected ?? 'unknown'} for ${JSON.stringify(value)}`, () => {
      const { machine } = createMachine(`${head}alarm: { raise: '${raise}' }`);
      assert.equal(machine.plan.alarm?.raise?.(toEvent(value)), expected);
    });
  }

  it('ends neither the delay nor the alarm, keeps the severity, and is not a failure', async () => {
    const severity = '{ critical: value.p > 5, minor: true }';
    const rule = await LocalRule.start(
      `${head}alarm: { raise: has(value.t) && value.t > 80, for: 3s, severity: ${severity} }`,
    );
    rule.send('a', { t: 95, p: 9 }, { p: 9 });
    assert.deepEqual(await rule.changes(4000), ['a raised']);
    rule.send('a', { p: 2 }, { t: 95 });
    assert.deepEqual(await rule.changes(1000), []);
    rule.send('a', { t: 20 });
    assert.deepEqual([await rule.changes(1000), rule.stats.counters.failed], [['a cleared'], 0]);
  });

  it('does not become the previous one', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: value.t > previous.t }`);
    rule.send('a', { t: 1 }, { p: 2 }, { t: 2 });
    assert.deepEqual([await rule.changes(1000), rule.stats.counters.failed], [['a raised'], 0]);
  });

  it('is filtered if where or an aggregate needs the field', async () => {
    const window = 'window: 1s\naggregate: { mean: { avg: value.t } }\n';
    const rule = await LocalRule.start(`${head}where: value.on\n${window}alarm: { raise: mean > 80 }`);
    rule.send('a', { t: 1 }, { on: true }, { on: true, t: 95 });
    assert.deepEqual([await rule.changes(1500), rule.stats.counters.filtered], [['a raised'], 2]);
  });

  it('gives a hint if no report has the field, and a value of a wrong type still fails', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: value.temprature > 80 }`);
    rule.send('a', { temperature: 95 }, { temprature: 'n/a' }, new Uint8Array(1));
    await rule.pass(100);
    assert.equal(rule.stats.counters.failed, 2);
    assert.match(findHint(['/in/*'], { ...rule.stats.counters }) ?? '', /no event had the fields/);
  });

  it('names the field in the hint, even if the rule has only evaluated latest values', async () => {
    const { fleet, cluster, node } = await startFleet();
    fleet.connect('n1', 'p/a').publish('report', { wet: true });
    await cluster.pass(1000);
    const from = 'from: /device/p/{device}/message/property/report';
    await cluster.settle(runRuleText(node, `name: r\n${from}\neach: device\nalarm: { raise: value.properties.wett }`));
    await cluster.pass(5000);
    const { rules } = await cluster.settle(node.rpc.client(ruleContract).list({}));
    assert.match(rules[0]?.hint ?? '', /^no event had the field value.properties.wett;/);
  });
});

describe('ifMissing of an alarm', () => {
  const values = [{}, { e: null }, { e: null, p: 9 }, { p: 1 }, { e: null, p: null }];
  for (const raise of [
    'value.e == "E1"',
    'value.e != "ok"',
    'value.e == value.p',
    'value.e in ["E1", "E2"]',
    '!(value.e in [0, 1])',
    '1 in [value.e, value.p]',
    'type(value.e) == string',
    'value.e.?code.orValue(0) > 0',
    'has(value.e.code)',
    'has(value.e.a.b)',
    'valueAt(value, "e.code") == 1',
    'value.e',
    'value.e.startsWith("E")',
    'value.e > 1 || value.p > 5',
    'value.e != null && value.e > 1',
    'has(value.e) && value.e != 0',
    '(value.e == 1 ? 1 : 2) > 1',
  ]) {
    it(`with evaluate, gives ${raise} its plain CEL result, and unknown on an error`, async () => {
      const { alarm } = createMachine(`${head}alarm: { raise: '${raise}', ifMissing: evaluate }`).machine.plan;
      const plain = await LocalRule.start(`${head}select: '${raise}'\nto: /out/x`);
      for (const value of values) {
        plain.send('a', value);
        const [expected] = await plain.pass(1);
        assert.equal(alarm?.raise?.(toEvent(value)), expected ?? undefined, JSON.stringify(value));
      }
    });
  }

  const both = ['a raised', 'a cleared'];
  for (const [fields, last, usual, evaluated] of [
    ['alarm: { raise: value.e == 1', { e: null }, ['a raised'], both],
    ['alarm: { raise: value.e != 1', { e: null }, [], ['a raised']],
    ['alarm: { raise: has(value.e) && value.e != 0', {}, ['a raised'], both],
    ['alarm: { raise: value.e > 0, clear: value.e != 1', { e: null }, ['a raised'], both],
    ['alarm: { raise: value.e == 1, for: 1s', { e: null }, ['a raised'], []],
    ['where: value.e != 2\nalarm: { raise: has(value.p)', { e: null, p: 1 }, [], ['a raised']],
    ['window: 1s\naggregate: { n: { count: value.e != 1 } }\nalarm: { raise: n > 0', { e: null }, [], ['a raised']],
  ] as const) {
    it(`is suggested once if it is not set and would change the result: ${fields.replaceAll('\n', ', ')} }`, async () => {
      const run = async (option: string): Promise<unknown> => {
        const rule = await LocalRule.start(`${head}${fields}${option} }`);
        rule.send('a', { e: 1 }, last, last);
        return [await rule.changes(1500), rule.warnings.filter((line) => line.includes('ifMissing')).length];
      };
      assert.deepEqual(await run(''), [usual, 1]);
      assert.deepEqual(await run(', ifMissing: unknown'), [usual, 0]);
      assert.deepEqual(await run(', ifMissing: evaluate'), [evaluated, 0]);
    });
  }

  it('is not suggested where it would change nothing', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: has(value.t) && value.t > 80 }`);
    rule.send('a', {}, { t: 95 }, { t: null });
    assert.deepEqual([await rule.changes(1000), rule.warnings], [['a raised'], []]);
  });
});

describe('a report without a field, in a rule without an alarm', () => {
  const t = 'value.properties.t';
  const rise = `${t} - previous.properties.t`;
  for (const [fields, outputs] of [
    [`where: ${t} > 1\nselect: ${t}`, [2]],
    [`select: ${t} + 1`, [2, 3]],
    [`steps: [{ steps: [{ if: ${t} > 1, delay: 1ms }] }, { to: /out/y, select: 1 }]`, [1, 1]],
    [`window: 1s\naggregate: { mean: { avg: ${t} } }`, [{ mean: 1.5 }]],
    [`time: value.properties.t + nowMs - 10\nselect: ${t}`, [1, 2]],
    [`where: published == null || ${t} > published\nselect: ${t} + 0`, [1, 2]],
    [`where: previous != null && ${rise} > 0\nselect: ${rise}`, [1]],
    [`where: previous != null && has(${t}) && ${rise} > 0\nselect: ${rise}`, [1]],
  ] as const) {
    it(`is not a failure with ${fields.replaceAll('\n', ', ')}`, async () => {
      const rule = await LocalRule.start(head + fields + (fields.startsWith('steps') ? '' : '\nto: /out/x'));
      rule.send('a', ...[{ p: 1 }, { t: 1 }, { p: 2 }, { t: null }, { t: 2 }].map((properties) => ({ properties })));
      assert.deepEqual(await rule.pass(2000), outputs);
      const { counters, lastError } = rule.stats;
      assert.deepEqual([counters.failed, counters.actionsFailed, lastError], [0, 0, undefined]);
    });
  }

  it('still runs onFailure of its step, which may save the report or work without the field', async () => {
    const fallback = `onFailure: [{ to: /out/y, select: value.properties.p }]`;
    const rule = await LocalRule.start(`${head}steps: [{ to: /out/x, select: ${t} + 1, ${fallback} }]`);
    rule.send('a', { properties: { t: 1 } }, { properties: { p: 7 } });
    assert.deepEqual([await rule.pass(1000), rule.stats.counters.actionsFailed], [[2, 7], 0]);
  });

  const either = `(has(value.properties.p) && value.properties.p > 5) || ${rise} > 5`;
  const begins = `has(${t}) && ${t} > 0 && !has(previous.properties.t)`;
  for (const [fields, reports, count] of [
    [`where: previous != null && (${either})\nto: /out/x`, [{ t: 1 }, { t: 2 }, { t: 9 }], 1],
    [
      `where: previous != null && ${t} == 1 && previous.properties.t != 1\nto: /out/x`,
      [{ t: 1 }, { t: null }, { t: 1 }],
      1,
    ],
    [
      `where: previous != null && ${t} != null && int(${t}) > int(previous.properties.t)\nto: /out/x`,
      [{ t: 1 }, { t: null }, { t: 2 }],
      1,
    ],
    [`where: previous != null && ${begins}\nto: /out/x`, [{}, { t: 1 }, { t: 1 }, {}, { t: 1 }], 2],
    [
      `alarm: { raise: previous != null && (value.properties.p > 5 || ${rise} > 5) }`,
      [{ t: 1 }, { t: 5 }, { t: 9 }],
      0,
    ],
  ] as const) {
    it(`becomes the previous one if it has the fields read from previous: ${fields.split('\n')[0]}`, async () => {
      const rule = await LocalRule.start(head + fields);
      rule.send('a', ...reports.map((properties) => ({ properties })));
      assert.equal((await rule.pass(1000)).length, count);
    });
  }

  it('hides no other error in an expression that does not need the field', async () => {
    const reading = `(has(value.properties.p) ? value.properties.p : ${t})`;
    for (const fields of [`where: "${reading} > 1"\nto: /out/x`, `alarm: { raise: "${reading} > 1" }`]) {
      const rule = await LocalRule.start(head + fields);
      rule.send('a', { properties: { t: '7,5' } });
      await rule.pass(1000);
      assert.equal(rule.stats.counters.failed, 1, fields);
    }
  });

  it('gives a hint, while a wrong type and an event that is not a report still fail', async () => {
    const rule = await LocalRule.start(`${head}where: ${t} > 1\nto: /out/x`);
    rule.send('a', { properties: { p: 1 } });
    await rule.pass(1);
    assert.match(
      findHint([], { ...rule.stats.counters }, [], rule.stats.missingField) ?? '',
      /field value.properties.t;/,
    );
    rule.send('a', { properties: { t: 'warm' } }, { p: 1 });
    await rule.pass(1);
    assert.equal(rule.stats.counters.failed, 2);
  });
});
