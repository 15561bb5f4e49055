import assert from 'node:assert/strict';
import { toEventTime } from '../../../src/features/rules/fields/read-times.ts';
import { ruleMessage } from '../../../src/testing/conformance/rule-node.ts';
import { outputsOf } from './dry-run-fixture.ts';

describe('a rule reads by path', () => {
  const properties = { 'switch:0': { apower: 3, output: false }, ENERGY: { Power: [1, 2] }, 'fw.v1': { 'a.b': 4 } };
  const results = {
    'switch:0.apower': '3',
    'switch:0.output': 'false',
    'ENERGY.Power.1': '2',
    'fw.v1.a.b': '4',
    'switch:1.apower': 'null',
    'ENERGY.Power.length': 'null',
    'ENERGY.constructor': 'null',
    'switch:0.apower.x': 'null',
  };
  for (const [path, result] of Object.entries(results)) {
    it(`${path}, which gives ${result}`, async () => {
      const rule = `name: r\nfrom: /in\nselect: valueAt(value.properties, "${path}")\nto: /out`;
      assert.deepEqual(await outputsOf(rule, [{ topic: '/in', value: { properties } }]), [`/out ${result}`]);
    });
  }

  it('and skips partial reports without the path, and values of bad quality', async () => {
    const rule = `name: r
from: /in
where: value.?quality[?"switch:0.apower"].orValue("good") == "good"
window: 1m
aggregate: { mean: { avg: 'valueAt(value.properties, "switch:0.apower")' } }
to: /out`;
    const values = [
      { properties: { 'switch:0': { apower: 10 } } },
      { properties: { 'switch:0': { output: true } }, partial: true },
      { properties: { 'switch:0': { apower: 999 } }, quality: { 'switch:0.apower': 'bad' } },
      { properties: { 'switch:0': { apower: 20 } }, quality: { other: 'stale' } },
    ];
    const lines = await outputsOf(
      rule,
      values.map((value) => ({ topic: '/in', value })),
    );
    assert.deepEqual([lines.length, lines.at(-1)], [2, '/out {"mean":15}']);
  });
});

describe('a rule reads', () => {
  it('a long integer as a number in an aggregate', async () => {
    const rule = 'name: r\nfrom: /in\nwindow: 1m\naggregate: { top: { max: value }, end: { last: value } }\nto: /out';
    const events = [5, '10000000000000001'].map((value) => ({ topic: '/in', value }));
    assert.deepEqual(await outputsOf(rule, events), ['/out {"top":10000000000000000,"end":"10000000000000001"}']);
  });

  it('the time of an event in each unit', () => {
    const timeMs = 1_767_607_200_500;
    for (const time of [timeMs / 1000, timeMs, timeMs * 1000, `${timeMs}000000`]) {
      assert.equal(toEventTime(() => time)(ruleMessage(null)), timeMs, String(time));
    }
  });
});
