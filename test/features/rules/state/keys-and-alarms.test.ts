import assert from 'node:assert/strict';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { head, LocalRule } from './local-rule.ts';

describe('the keys of a rule', () => {
  it('need one timer for 100,000 silent devices, and none after the stop @slow', async () => {
    const rule = await LocalRule.start(`${head}alarm: { silent: 10m }`);
    for (let device = 0; device < 100_000; device += 1) {
      rule.send(String(device), 1);
      if (device % 1000 === 0) await rule.pass(100);
    }
    await rule.pass(1000);
    assert.deepEqual([rule.simulator.pendingCount, rule.stats.state?.keys], [1, 100_000]);
    assert.equal(new Set(await rule.changes(600_000)).size, 100_000);
    rule.send('1', 1);
    await rule.pass(1);
    await rule.runner.stop();
    await rule.pass(1);
    assert.equal(rule.simulator.pendingCount, 0);
  }).timeout(120_000);

  it('are evicted least recently used first at the limit, except those with a timer or an alarm', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: value, for: 10s }\nselect: previous`, { keysMax: 4 });
    rule.send('alarm', true);
    await rule.pass(10_000);
    for (const device of ['timer', 'used', 'old', 'used', 'new']) {
      rule.send(device, device === 'timer' || device === 'new');
      await rule.pass(100);
    }
    assert.equal(await rule.runner.describeKey('r', 'old'), undefined);
    rule.send('used', true);
    rule.send('refused', true);
    assert.match(rule.stats.lastError?.message ?? '', /raise keysMax/);
    assert.deepEqual(await rule.changes(60_000), ['timer raised', 'new raised', 'used raised']);
    assert.deepEqual([rule.stats.counters.forgotten, rule.stats.state], [1, { keys: 4, alarms: 4, pending: 0 }]);
    assert.deepEqual(rule.warnings, [
      'a rule forgot its longest unused key: add a node, or raise keysMax',
      'a rule has 4 keys with a timer or an alarm on this node: add a node, or raise keysMax',
    ]);
  });

  it('reject what they cannot store, and keep working', async () => {
    const rule = await LocalRule.start('name: r\nfrom: /in/*\neach: value.id\nselect: previous\nto: /out/x');
    const ids = ['', '\u0001x', 'x'.repeat(257), null, '\uD800'].map((id) => ({ id }));
    rule.send('a', { id: 1, constructor: 2 }, ...ids, { id: 1, text: 'x'.repeat(20_000) }, { id: 1, run: () => 1 });
    await rule.pass(1000);
    rule.send('a', { id: 1 });
    assert.deepEqual([await rule.pass(1), rule.stats.counters.failed], [[{ id: 1, constructor: 2 }], 7]);
  });

  it('are throttled independently', async () => {
    const rule = await LocalRule.start(`${head}everyMs: 1000\nto: /out/x`);
    rule.send('a', 1, 2);
    rule.send('b', 3);
    assert.deepEqual(await rule.pass(1000), [1, 3]);
    rule.send('a', 4);
    assert.deepEqual([await rule.pass(1), rule.stats.counters.throttled], [[4], 1]);
  });

  it('survive a change of the rule that keeps their meaning', async () => {
    const rule = await LocalRule.start(`${head}window: 1m\naggregate: { a: { sum: value*2 } }\nto: /out/x`);
    rule.send('a', 1);
    await rule.replace(
      `${head}window: { size: 60s }\naggregate: { b: { sum: value * 2 } }\nwhere: value > 1\nto: /out/y`,
    );
    rule.send('a', 1, 2);
    assert.deepEqual([await rule.pass(60_000), rule.stats.note], [[{ b: 6 }], undefined]);
    rule.send('a', 5);
    await rule.replace(`${head}window: 1m\naggregate: { b: { sum: value } }\nto: /out/y`);
    rule.send('a', 2);
    assert.deepEqual([await rule.pass(60_000), rule.stats.counters.reset], [[{ b: 2 }], 1]);
  });
});

describe('an alarm', () => {
  it('changes its severity, and has a new id for each raise', async () => {
    const rule = await LocalRule.start(
      `${head}alarm: { raise: value > 1, severity: { critical: value > 5, minor: true } }`,
    );
    rule.send('a', 0, 2, 9, 9, 2, 0, 2);
    const alarms = (await rule.pass(1)) as Alarm[];
    assert.equal(
      alarms.map(({ change, severity }) => `${change} ${severity}`).join(),
      'raised minor,severity critical,severity minor,cleared minor,raised minor',
    );
    assert.equal(new Set(alarms.map(({ id }) => id)).size, 2);
  });

  it('is raised by the result of a window, although its select fails', async () => {
    const rule = await LocalRule.start(`${head}window: 1m\nalarm: { raise: count > 1 }\nselect: value.nothing`);
    rule.send('a', 1, 1);
    rule.send('b', 1);
    assert.deepEqual([await rule.changes(60_000), rule.stats.counters.actionsFailed], [['a raised'], 1]);
  });

  it('detects a device of a table that has never reported, and can be cleared by hand', async () => {
    const text = `${head}with: { row: { table: t.csv, key: device } }\nalarm: { silent: 1m }\nselect: row.room`;
    const rule = await LocalRule.start(text, { table: 'device,room\na/1,hall' });
    assert.deepEqual(
      ((await rule.pass(60_000)) as Alarm[]).map(({ key, value }) => [key, value]),
      [['a/1', 'hall']],
    );
    await assert.rejects(rule.bus.request('/alarm/r/b/clear', {}), { code: 'not-found', message: /no alarm/ });
    await assert.rejects(rule.bus.request('/alarm/r/a%2F1/clear', { by: 5 }), /by must be a string/);
    await rule.bus.request('/alarm/r/a%2F1/clear', undefined);
    assert.deepEqual(await rule.changes(600_000), ['a/1 cleared']);
  });

  it('freezes its timer during a pause, applies a new duration, and clears when its key changes meaning', async () => {
    const rule = await LocalRule.start(`${head}alarm: { silent: 1h }`);
    rule.send('a', 1);
    await rule.pass(20_000);
    await rule.replace(`${head}alarm: { silent: 1m }`);
    rule.runner.pause('r', true);
    assert.deepEqual(await rule.changes(600_000), []);
    rule.runner.pause('r', false);
    assert.deepEqual((await rule.runner.describeKey('r', 'a'))?.timers, [{ kind: 'silent', remainingMs: 40_000 }]);
    assert.deepEqual(await rule.changes(40_000), ['a raised']);
    await rule.replace('name: r\nfrom: /in/*\neach: topic\nalarm: { silent: 1m }');
    assert.deepEqual([await rule.changes(1000), rule.stats.state?.keys], [['a cleared'], 0]);
  });
});

describe('a stateful rule is rejected', () => {
  it('with key in place of each', () => {
    const text = 'name: r\nfrom: /in/{device}\nkey: device\nalarm: { raise: value }';
    assert.throws(() => yamlToRules(text, new Simulator({ seed: 1 })), /key without each/);
  });

  const mistakes = {
    'window: 7m': /divides a day/,
    'window: 5': /5m/,
    'window: { size: 1d, every: 1m }': /at most 100 parts/,
    'window: { size: 1d, timeZone: Berlin }': /Europe\/Berlin/,
    'window: {}': /never ends/,
    'aggregate: { n: count }': /together with window/,
    'window: 1m\naggregate: { device: count }': /do not have yet/,
    'window: 1m\naggregate: { t: avg(value.t) }': /\{ avg: /,
    'window: 1m\nwhere: count > 1': /count/,
    'time: value\nlate: 2d': /1d or less/,
    'alarm: { for: 1m }': /"raise"/,
    'alarm: { raise: value, times: 3 }': /"within"/,
    'alarm: { raise: value, repeat: 5s }': /1m or more/,
    'alarm: { raise: value }\neveryMs: 5': /end of an alarm/,
    'with: { row: { table: t.csv } }': /"key"/,
  };
  for (const [fields, message] of Object.entries(mistakes)) {
    it(`with one message for ${JSON.stringify(fields)}`, () => {
      const compile = (): unknown => yamlToRules(`${head}to: /out\n${fields}`, new Simulator({ seed: 1 }));
      assert.throws(compile, message);
      assert.throws(compile, ({ details }: { details: unknown[] }) => details.length === 1);
    });
  }
});
