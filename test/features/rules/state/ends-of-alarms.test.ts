import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { must } from '../../../../src/base/assert.ts';
import { after as later } from '../../../../src/base/clock.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { head, LocalRule } from './local-rule.ts';

const hourMs = 3_600_000;

describe('an alarm on a window', () => {
  const aggregate = 'aggregate: { n: count, mean: { avg: value } }';
  const ends = [
    ['1m', 'raise: n > 2', 120],
    ['1m', 'raise: mean > 2, clear: mean < 1', 120],
    ['1m\nhaving: n > 2', 'raise: mean > 2', 120],
    ['1m\ntime: nowMs', 'raise: n > 2', 125],
    ['{ size: 2m, every: 1m }', 'raise: n > 2', 180],
    ['{ idle: 30s }', 'raise: n > 2', 60],
    ['{ count: 3, idle: 10s }', 'raise: mean > 2', 10],
  ] as const;
  for (const [window, alarm, seconds] of ends) {
    it(`clears when the events stop: ${JSON.stringify(window)}, ${alarm}`, async () => {
      const rule = await LocalRule.start(
        `${head}window: ${window}\n${aggregate}\nalarm: { ${alarm} }\nselect: mean + 1`,
      );
      rule.send('a', 5, 5, 5);
      const changes = [await rule.changes(seconds * 1000 - 1), await rule.changes(1), await rule.changes(hourMs)];
      assert.deepEqual([changes, rule.stats.lastError], [[['a raised'], ['a cleared'], []], undefined]);
    });
  }

  for (const alarm of [
    'raise: n < 3',
    'raise: n > 0, clear: false',
    "raise: mean > 2, clear: 'mean != null && mean < 1'",
  ]) {
    it(`stays active without a timer if an empty window does not clear it: ${alarm}`, async () => {
      const rule = await LocalRule.start(`${head}window: 1m\n${aggregate}\nalarm: { ${alarm} }`);
      rule.send('a', 5);
      assert.deepEqual(
        [await rule.changes(hourMs), (await rule.runner.describeKey('r', 'a'))?.timers],
        [['a raised'], []],
      );
    });
  }

  it('with for is not raised if the events stop earlier', async () => {
    const rule = await LocalRule.start(`${head}window: 1m\nalarm: { raise: count > 0, for: 3m }`);
    rule.send('a', 1);
    assert.deepEqual(await rule.changes(hourMs), []);
  });

  it('with for is raised if the device reports less than once per window, and clears when it stops', async () => {
    const rule = await LocalRule.start(`${head}window: 1m\n${aggregate}\nalarm: { raise: mean > 2, for: 7m }`);
    rule.send('a', 5);
    assert.deepEqual(await rule.changes(300_000), []);
    rule.send('a', 5);
    assert.deepEqual(await rule.changes(hourMs), ['a raised', 'a cleared']);
  });
});

describe('the large alarms of a deleted rule', () => {
  it('are cleared over several turns, each once and with its value', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: 'true' }`, { turnMs: 1 });
    const [value, keys] = ['x'.repeat(10_000), Array.from({ length: 60 }, (_, at) => `d${at}`).toSorted()];
    for (const key of keys) rule.send(key, value);
    assert.equal((await rule.changes(1000)).length, keys.length);
    const [turns, ended] = [new Set<number>(), new Array<unknown>()];
    rule.bus.subscribe('/alarm/*/*', (event) => {
      const alarm = event.value as Alarm;
      turns.add(rule.simulator.now());
      ended.push([alarm.key, alarm.active, alarm.value === value]);
    });
    await Promise.all([rule.runner.stop('deleted'), rule.simulator.runAsync(1000)]);
    assert.deepEqual([turns.size > 2, ended], [true, keys.map((key) => [key, false, true])]);
  });
});

describe('the large alarms of a changed rule', () => {
  const [value, keys] = ['x'.repeat(10_000), Array.from({ length: 60 }, (_, at) => `d${at}`).toSorted()];
  const cleared = keys.map((key) => `${key} cleared`);

  for (const [name, fields, expected] of [
    ['before the next version raises one again', "strict: true\nalarm: { raise: 'true' }", [...cleared, 'd9 raised']],
    ['if the next version keeps the state', "where: 'previous == 1'\nto: /out/a", cleared],
  ] as const) {
    it(`are cleared over several turns, ${name}`, async () => {
      const rule = await LocalRule.start(`${head}alarm: { raise: 'true' }`, { turnMs: 1 });
      for (const key of keys) rule.send(key, value);
      await rule.pass(1000);
      const turns = new Set<number>();
      rule.bus.subscribe('/alarm/*/*', () => void turns.add(rule.simulator.now()));
      const replacing = rule.replace(head + fields);
      await rule.simulator.runAsync(0);
      rule.send('d9', 1);
      const [changes] = await Promise.all([rule.changes(1000), replacing]);
      assert.deepEqual([turns.size > 3, changes], [true, expected]);
    });
  }

  it('are cleared before an added node raises one again for an event of the old node @slow', async () => {
    let text = `${head}placement: one\nalarm: { raise: 'true' }`;
    const node = { data: '/data', registry: must(withReplication(['a']).registry, 'a registry') };
    const rules = new SimRules(1, ['a', 'b'], { rules: (clock) => yamlToRules(text, clock), node });
    const { cluster } = rules;
    await rules.start('a');
    await cluster.settle(cluster.start('b', node));
    await rules.awaitStable();
    const { bus, parts } = cluster.node('a');
    for (let at = 0; at < 600; at += 1) bus.publish(`/in/d${at}`, value);
    await cluster.pass(1000);
    text += '\nstrict: true';
    await cluster.settle(rules.startRules('b'));
    await cluster.pass(6000);
    const changes: string[] = [];
    bus.subscribe('/alarm/r/d99', (event) => void changes.push((event.value as Alarm).change));
    await cluster.pass(1000);
    const { clock } = parts;
    const slowTurns = mock.method(clock, 'afterTurn', (run: () => void) => clock.setTimer(later(clock.now(), 20), run));
    const replacing = rules.runner('a').replace(must(yamlToRules(text, clock)[0], 'a rule'));
    await cluster.pass(1);
    bus.publish('/in/d99', 1);
    await cluster.pass(5000).finally(() => slowTurns.mock.restore());
    await cluster.settle(replacing);
    assert.deepEqual(changes, ['cleared', 'raised']);
  });
});

describe('a device whose clock is reset', () => {
  const hot = `${head}time: value[0]\nalarm: { raise: 'value[1] > 80' }`;

  it('raises its alarm immediately in 1970, with one warning, until its clock is correct again', async () => {
    const rule = await LocalRule.start(hot);
    rule.send('a', [rule.simulator.wallMs(), 20], [5000, 95], [6000, 99]);
    assert.deepEqual(await rule.changes(1000), ['a raised']);
    rule.send('a', [rule.simulator.wallMs(), 20], [rule.simulator.wallMs() - 500, 95]);
    assert.deepEqual(await rule.changes(1000), ['a cleared']);
    assert.deepEqual([rule.stats.counters.behind, rule.stats.counters.late, rule.warnings.length], [2, 1, 1]);
  });

  for (const window of ['', '\nwindow: 10s']) {
    it(`is accepted again a minute after it was set back by an hour${window && ', in a window'}`, async () => {
      const rule = await LocalRule.start(hot + window);
      rule.send('a', [rule.simulator.wallMs(), 20]);
      const changes = await rule.changes(20_000);
      for (let count = 0; count < 6; count += 1) {
        rule.send('a', [rule.simulator.wallMs() - hourMs, 95]);
        changes.push(...(await rule.changes(count < 5 ? 30_000 : 0)));
      }
      assert.deepEqual([changes[0], rule.stats.counters.late, rule.stats.counters.behind], ['a raised', 2, 4]);
    });
  }

  it('is not confused with one that resends old events', async () => {
    const rule = await LocalRule.start(hot);
    const nowMs = rule.simulator.wallMs();
    for (const device of ['backlog', 'same']) rule.send(device, [nowMs, 20]);
    for (let hours = 10; hours > 0; hours -= 1) {
      rule.send('backlog', [nowMs - hours * hourMs, 95]);
      rule.send('same', [nowMs - hourMs, 95]);
      assert.deepEqual(await rule.changes(30_000), []);
    }
    assert.equal(rule.stats.counters.late, 20);
  });
});

describe('a backlog that follows a live reading', () => {
  it('logs one warning with the fix, which a repeated reading does not', async () => {
    const rule = await LocalRule.start(`${head}time: value.timeMs\nalarm: { raise: value.t > 80 }`);
    const nowMs = rule.simulator.wallMs();
    rule.send('a', { timeMs: nowMs, t: 20 }, { timeMs: nowMs - 1000, t: 20 });
    assert.deepEqual([await rule.changes(1000), rule.warnings.length], [[], 0]);
    rule.send('a', { timeMs: nowMs - 2 * hourMs, t: 95 }, { timeMs: nowMs - hourMs, t: 95 });
    assert.deepEqual([await rule.changes(1000), rule.warnings.length], [[], 1]);
    assert.match(rule.warnings.join(), /before its live readings/);
  });
});

describe('a device that is removed', () => {
  const reports = '/device/{product}/{device}/message/**';
  const report = (name: string): string => `/device/${name}/message/property/report`;
  const start = (from: string, each: string, alarm: string): Promise<LocalRule> =>
    LocalRule.start(`name: r\nfrom: ${from}\n${each && `each: ${each}\n`}alarm: { ${alarm} }`);
  const send = (rule: LocalRule, name: string, topic: string): void =>
    void rule.bus.publish(topic, { product: name.split('/')[0], device: name.split('/')[1] });

  const own = [
    [reports, 'device'],
    [reports, 'product + "/" + device'],
    ['/device/**', 'value.device'],
    ['/device/boiler/*/message/property/report', 'topic'],
    ['/device/boiler/b1/message/**', ''],
  ] as const;
  for (const [from, each] of own) {
    it(`has its alarm and its timer removed: ${from}, each: ${each}`, async () => {
      const rule = await start(from, each, 'silent: 1m');
      for (const waitMs of [1000, hourMs]) {
        send(rule, 'boiler/b1', report('boiler/b1'));
        await rule.pass(waitMs);
        send(rule, 'boiler/b1', '/device/boiler/b1/unregistered');
        const last = ((await rule.pass(hourMs)) as Alarm[]).map(({ change }) => change);
        assert.deepEqual([last, rule.stats.state?.keys], [waitMs === hourMs ? ['cleared'] : [], 0]);
      }
    });
  }

  const others = [
    ['product', 'boiler/boiler'],
    ['device.substring(0, 1)', 'boiler/b'],
    ['device', 'pump/b1'],
    ['', 'boiler/b1'],
  ] as const;
  for (const [each, removed] of others) {
    it(`does not clear an alarm that is not exclusively its own: each: ${each}`, async () => {
      const rule = await start(reports, each, 'raise: true');
      send(rule, 'boiler/b1', report('boiler/b1'));
      send(rule, removed, `/device/${removed}/unregistered`);
      assert.deepEqual([(await rule.pass(1000)).length, rule.stats.state?.alarms], [1, 1]);
    });
  }

  it('keeps an alarm that it raised while the directory response was in flight', async () => {
    const answers: ((timesMs: readonly number[]) => void)[] = [];
    const rule = await LocalRule.start(`name: r\nfrom: ${reports}\neach: device\nalarm: { raise: true }`, {
      findRemovals: () => new Promise((resolve) => answers.push(resolve)),
    });
    send(rule, 'boiler/b1', report('boiler/b1'));
    await rule.pass(31_000);
    const removedMs = rule.simulator.wallMs();
    send(rule, 'boiler/b1', '/device/boiler/b1/unregistered');
    assert.deepEqual(await rule.changes(100), ['b1 cleared']);
    send(rule, 'boiler/b1', report('boiler/b1'));
    assert.deepEqual([await rule.changes(100), answers.length], [['b1 raised'], 1]);
    answers[0]?.([removedMs]);
    assert.deepEqual(await rule.changes(100), []);
  });

  it('loses its alarm also if the rule has missed the event, and no other device does @slow', async () => {
    const text = `name: r\nfrom: ${reports}\neach: device\nalarm: { raise: true }`;
    const rules = new SimRules(1, ['a', 'b', 'c'], { rules: (clock) => yamlToRules(text, clock) });
    const { cluster } = rules;
    await rules.start('a', 'b');
    // The directory is on a node without rules, so that a cut loses the event.
    const { devices } = await cluster.settle(cluster.start('c'));
    await cluster.settle(loadDevices(cluster.node('c')));
    await rules.awaitStable();
    const { bus } = cluster.node('a');
    const cleared: string[] = [];
    bus.subscribe('/alarm/r/*', ({ value }) => {
      if (!(value as Alarm).active) cleared.push((value as Alarm).key);
    });
    for (const id of ['removed', 'kept', 'used', 'back']) await cluster.settle(devices.put(`boiler/${id}`));
    for (const id of ['removed', 'kept', 'never-known', 'back']) bus.publish(report(`boiler/${id}`), {});
    await cluster.pass(1000);
    for (const other of ['a', 'b']) {
      cluster.network.faults.cut('c', other);
      cluster.network.faults.cut(other, 'c');
    }
    await cluster.until(() => cluster.node('c').members().length === 1);
    for (const id of ['removed', 'used', 'back']) await cluster.settle(devices.remove(`boiler/${id}`));
    await cluster.settle(devices.put('boiler/back'));
    await cluster.pass(61_000);
    bus.publish(report('boiler/used'), {});
    await cluster.pass(1000);
    assert.equal(cleared.length, 0);
    cluster.network.faults.heal();
    await rules.awaitStable();
    await cluster.pass(35_000);
    assert.deepEqual(cleared, ['removed']);
  });

  it('is forgotten by the owner of its key on another node', async () => {
    const text = `name: r\nfrom: ${reports}\neach: device\nalarm: { raise: true }`;
    const rules = new SimRules(1, ['a', 'b'], { rules: (clock) => yamlToRules(text, clock) });
    await rules.start('a', 'b');
    await rules.awaitStable();
    const { bus } = rules.cluster.node('a');
    const notes: unknown[] = [];
    bus.subscribe('/alarm/r/*', ({ value }) => void notes.push((value as Alarm).note));
    const ids = ['1', '2', '3', '4', '5', '6', '7', '8'];
    assert.equal(new Set(ids.map((id) => rules.ownerOf(id))).size, 2);
    for (const id of ids) {
      bus.publish(report(`boiler/${id}`), {});
      bus.publish(`/device/boiler/${id}/unregistered`, {});
    }
    await rules.cluster.pass(1000);
    assert.deepEqual(
      notes.filter(Boolean),
      ids.map(() => 'the device was removed'),
    );
  });
});
