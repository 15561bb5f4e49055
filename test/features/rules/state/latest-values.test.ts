import assert from 'node:assert/strict';
import { createLocalHost } from '../../../../src/features/rules/cluster/local-host.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { LatestValues } from '../../../../src/features/rules/state/latest-values.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { head, LocalRule } from './local-rule.ts';

const topic = '/device/shelly/s/message/property/report';
const whole = { timeMs: 1, properties: { 'switch:0': { output: true, apower: 0 } } };
const fragment = { timeMs: 2, partial: true, properties: { 'switch:0': { apower: 7 } } };
const joined = { timeMs: 2, properties: { 'switch:0': { output: true, apower: 7 } } };

async function latestAfter(values: readonly object[], on = topic): Promise<{ latest: unknown; rule: LocalRule }> {
  const rule = await LocalRule.start(`${head}with: { plug: { latest: '${on}' } }\nselect: plug\nto: /out/x`);
  for (const value of values) rule.bus.publish(on, value);
  await rule.pass(10);
  rule.send('a', 1);
  return { latest: (await rule.pass(10))[0], rule };
}

describe('the latest value of a rule', () => {
  it('keeps the fields that a partial report does not have', async () => {
    assert.deepEqual((await latestAfter([whole, fragment])).latest, joined);
  });

  it('is replaced by a complete report, and by any value that is not a report', async () => {
    const next = { properties: { 'switch:0': { apower: 1 } } };
    assert.deepEqual((await latestAfter([whole, fragment, next])).latest, next);
    assert.deepEqual((await latestAfter([whole, fragment], '/other')).latest, fragment);
  });

  it('keeps the quality of a field until the field comes again', async () => {
    const bad = { ...whole, quality: { 'switch:0.output': 'stale', 'switch:0.apower': 'bad' } };
    const { latest } = await latestAfter([bad, fragment]);
    assert.deepEqual(latest, { ...joined, quality: { 'switch:0.output': 'stale' } });
  });

  it('keeps only the new fields if the merged value is too large, and reports that', async () => {
    const [first, second] = ['a', 'b'].map((name) => ({ partial: true, properties: { [name]: 'x'.repeat(9000) } }));
    const { latest, rule } = await latestAfter([first ?? {}, second ?? {}]);
    assert.deepEqual(latest, second);
    assert.match(JSON.stringify(rule.stats), /has lost its earlier fields/);
  });

  it('is completed from its record on a node that has received only a partial report', () => {
    const { codec } = createLocalHost({ clock: new Simulator({ seed: 1 }), logger: silentLogger });
    const [old, young] = [new LatestValues(codec), new LatestValues(codec)];
    old.set(topic, whole);
    young.set(topic, fragment);
    const { key, value } = old.toChange(topic);
    young.adopt(undefined, key, value ?? assert.fail());
    assert.deepEqual(young.get(topic), joined);
  });
});
