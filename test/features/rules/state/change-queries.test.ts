import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { readField } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { RuleMessage, RuleSteps } from '../../../../src/features/rules/api.ts';
import type { RuleHost } from '../../../../src/features/rules/state/rule-host.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const head = 'name: r\nfrom: /in/{device}\neach: device\n';
const alarm = `${head}alarm: { raise: value > 80 }`;

/** The node `b` owns the key of `device`. */
async function start(text: string, steps: RuleSteps = {}, host: Partial<RuleHost> = {}, keysMax?: number) {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (line: string) => void warnings.push(line) };
  const rules = new SimRules(1, names, {
    rules: (clock) => yamlToRules(text, clock, steps),
    node: { ...withReplication(names), logger },
    host,
    keysMax,
  });
  const { cluster } = rules;
  await rules.start(...names);
  await cluster.pass(6000);
  await rules.awaitStable();
  const keys = Array.from({ length: 50 }, (_, index) => `d${index}`);
  const device = must(
    keys.find((key) => rules.ownerOf(key) === 'b'),
    'a key of b',
  );
  /** True if the report is acknowledged within this time. */
  const report = async (node: string, value: unknown, waitMs = 50): Promise<boolean> => {
    let isKept = false;
    const outcome = nodeSinksOf(cluster.node(node)).keep(`/in/${device}`, value);
    void outcome.then(({ kind }) => (isKept = kind === 'kept'));
    await cluster.pass(waitMs);
    return isKept;
  };
  /** The syncs of all nodes for the same report through each of them. */
  const countSyncs = async (value: unknown): Promise<number> => {
    const count = (): number => names.reduce((sum, name) => sum + cluster.disk(name).counts.syncs, 0);
    await cluster.pass(1000);
    const before = count();
    for (const name of names) assert.ok(await report(name, value, 400));
    return count() - before;
  };
  const sum = (counter: 'in' | 'matched' | 'held' | 'filtered' | 'out'): number =>
    names.reduce((all, name) => all + (rules.runner(name).stats()[0]?.counters[counter] ?? 0), 0);
  return { rules, cluster, device, report, countSyncs, sum, warnings };
}

describe('a report that changes nothing in a rule', function () {
  this.timeout(120_000);

  it('is not stored and is counted once, also after an alarm of its key @slow', async () => {
    const { report, countSyncs, sum } = await start(alarm);
    assert.ok(await report('a', 20));
    assert.equal(await countSyncs(21), 0);
    assert.ok((await countSyncs(90)) > 0);
    assert.ok(await report('c', 20));
    assert.equal(await countSyncs(22), 0);
    assert.deepEqual([sum('in'), sum('matched'), sum('held'), sum('out')], [11, 11, 9, 2]);
  });

  it('logs a hint about ifMissing if it would clear the alarm with that option', async () => {
    const { report, countSyncs, warnings } = await start(`${head}alarm: { raise: value.error == 1 }`);
    assert.ok(await report('a', { error: 1 }, 400));
    assert.equal(await countSyncs({ error: null }), 0);
    assert.equal(warnings.filter((line) => line.includes('ifMissing')).length, 1);
  });

  it('is not stored if it equals the previous one @slow', async () => {
    const { report, countSyncs, sum } = await start(
      `${head}where: previous == null || value.on != previous.on\nto: /out`,
    );
    assert.ok(await report('a', { on: true, n: 1 }));
    assert.equal(await countSyncs({ on: true, n: 1 }), 0);
    assert.ok((await countSyncs({ on: true, n: 2 })) > 0);
    assert.deepEqual([sum('in'), sum('matched'), sum('filtered')], [7, 1, 6]);
  });

  it('counts as a use of its key, so that a full rule evicts another one @slow', async () => {
    const { rules, cluster } = await start(`${head}where: previous == null || value != previous\nto: /out`, {}, {}, 2);
    const keys = Array.from({ length: 50 }, (_, index) => `d${index}`).filter((key) => rules.ownerOf(key) === 'b');
    const [used = '', unused = '', next = ''] = keys;
    for (const key of [used, unused, used, next]) {
      await cluster.settle(nodeSinksOf(cluster.node('a')).keep(`/in/${key}`, 1));
      await cluster.pass(1000);
    }
    const found = await cluster.settle(
      Promise.all([used, unused].map((key) => rules.runner('b').describeKey('r', key))),
    );
    assert.deepEqual(
      found.map((key) => key !== undefined),
      [true, false],
    );
  });

  it('needs no write without an acknowledgement either, while events follow each other closely @slow', async () => {
    const { cluster, device, report, sum } = await start(alarm);
    assert.deepEqual([await report('a', 90), await report('a', 20, 1000)], [true, true]);
    const before = cluster.disk('b').counts.syncs;
    for (let count = 0; count < 50; count += 1) {
      cluster.node('a').bus.publish(`/in/${device}`, 20);
      await cluster.pass(10);
    }
    assert.ok(cluster.disk('b').counts.syncs - before <= 2);
    assert.equal(sum('in'), 52);
  });

  it('is not stored if it arrives while the owner is still being queried about the previous one @slow', async () => {
    const { cluster, report, sum } = await start(alarm);
    assert.ok(await report('a', 20, 1000));
    const before = cluster.disk('b').counts.syncs;
    cluster.network.machine('b').loop.pause(300);
    for (let count = 0; count < 20; count += 1) await report('a', 20, 25);
    assert.ok(await report('a', 20, 400));
    assert.deepEqual([cluster.disk('b').counts.syncs - before, sum('held')], [0, 22]);
  });

  it('does not overtake a change that waits for the response to an earlier query @slow', async () => {
    const { cluster, report, sum } = await start(alarm);
    assert.ok(await report('a', 20, 1000));
    cluster.network.machine('b').loop.pause(300);
    for (const value of [20, 90, 20, 20]) await report('a', value, 50);
    await cluster.pass(1000);
    assert.deepEqual([sum('held'), sum('out')], [3, 2]);
  });

  it('does not shift the timestamps of the reports that waited for its query @slow', async () => {
    const { cluster, report } = await start(`${head}alarm: { raise: value > 80, for: 300ms }`);
    const changes: unknown[] = [];
    cluster.node('c').bus.subscribe('/alarm/**', ({ value }) => void changes.push(readField(value, 'change')));
    // The key keeps the record of an alarm that has ended.
    assert.deepEqual([await report('a', 90, 1000), await report('a', 20, 1000)], [true, true]);
    cluster.network.machine('b').loop.pause(700);
    await report('a', 20, 50);
    await report('a', 90, 400);
    await report('a', 90, 50);
    assert.ok(await report('a', 20, 2000));
    assert.deepEqual(changes, ['raised', 'cleared', 'raised', 'cleared']);
  });

  it('is not acknowledged until the change that made it a no-op is confirmed @slow', async () => {
    const { cluster, report } = await start(alarm);
    assert.ok(await report('b', 90, 1000));
    cluster.network.faults.cut('b', 'a');
    assert.deepEqual([await report('b', 20), await report('c', 20)], [false, false]);
  });

  it('is not acknowledged by an owner whose lease has expired @slow', async () => {
    const { cluster, report } = await start(alarm);
    assert.ok(await report('b', 20));
    cluster.network.faults.isolate('b');
    await cluster.pass(2000);
    assert.equal(await report('b', 20), false);
  });

  it('clears no alarm if its first attempt, through another node, arrives late @slow', async () => {
    const { rules, cluster } = await start(alarm);
    await cluster.settle(rules.runner('a').stop('removed'));
    await cluster.pass(3000);
    const durablePublisher = nodeSinksOf(cluster.node('a'));
    const devices = Array.from({ length: 20 }, (_, index) => `d${index}`);
    const reportAll = (value: number) => Promise.all(devices.map((one) => durablePublisher.keep(`/in/${one}`, value)));
    await cluster.settle(reportAll(20));
    cluster.network.machine('b').loop.stall(7000, 'timer');
    const cool = reportAll(20);
    await cluster.pass(100);
    const restarted = rules.startRules('a');
    await cluster.settle(cool);
    await cluster.settle(reportAll(90));
    await cluster.settle(restarted);
    await cluster.pass(10_000);
    const alarms = names.reduce((all, name) => all + (rules.runner(name).stats()[0]?.state?.alarms ?? 0), 0);
    assert.equal(alarms, devices.length);
  });

  it('is shown to watchers of the rule on the owner @slow', async () => {
    const { rules, report } = await start(alarm);
    assert.ok(await report('a', 20));
    const outcomes: string[] = [];
    rules.runner('b').watch('r', ({ outcome }) => void outcomes.push(outcome));
    assert.ok(await report('a', 20));
    assert.deepEqual(outcomes, ['held']);
  });
});

describe('a report that leaves an alarm active', function () {
  this.timeout(120_000);

  it('is stored once in 30 s, and when it comes through another node @slow', async () => {
    const { cluster, report, sum } = await start(`${head}alarm: { raise: value > 80, repeat: 1h }\nselect: value + 1`);
    assert.ok(await report('a', 90, 3000));
    const storedAt: number[] = [];
    for (let second = 4; second <= 72; second += 4) {
      await cluster.pass(1000);
      const before = cluster.disk('b').counts.syncs;
      assert.ok(await report(second < 72 ? 'a' : 'c', 90 + second, 400));
      if (cluster.disk('b').counts.syncs > before) storedAt.push(second);
      await cluster.pass(2600);
    }
    assert.deepEqual([storedAt, sum('held'), sum('out')], [[32, 64, 72], 18, 1]);
  });

  const seen: unknown[] = [];
  const note = { read: () => undefined, compile: () => (message: RuleMessage) => void seen.push(message.value) };
  const readers = [
    ['an expression', 'steps: [{ select: value, to: /out }]', {}],
    ['a template', 'steps: [{ to: "/out/{value}" }]', {}],
    ['a named filter', "steps: [{ name: passed, where: 'true' }, { select: passed, to: /out }]", {}],
    ['an action of the program', 'steps: [{ note: true }]', { note }],
    ['a filter of the program', 'note: true', { note: { ...note, role: 'filter' } }],
  ] as const;
  for (const [reader, actions, steps] of readers) {
    it(`survives the death of the owner if ${reader} reads its value @slow`, async () => {
      const { cluster, report } = await start(`${head}alarm: { raise: value > 80, repeat: 1m }\n${actions}`, steps);
      cluster.node('a').bus.subscribe('/out', ({ value }) => void seen.push(value));
      cluster.node('a').bus.subscribe('/out/*', ({ topic }) => void seen.push(Number(topic.slice(5))));
      for (const value of [90, 91, 92]) assert.ok(await report('a', value, 1000));
      cluster.kill('b', 'reset');
      await cluster.pass(60_000);
      assert.deepEqual(seen.splice(0), [90, 92]);
    });
  }

  it('gives lists and the end its value without a write, also after a handover @slow', async () => {
    const { rules, cluster, device, report } = await start(alarm);
    const read = async (): Promise<unknown> =>
      (await cluster.settle(rules.runner('a').describeKey('r', device)))?.alarm?.readings;
    const atRaise = { name: 'value', value: 90, limit: 80 };
    assert.ok(await report('a', 90, 1000));
    await cluster.pass(2000);
    const { syncs } = cluster.disk('b').counts;
    for (const value of [120, 100]) assert.ok(await report('a', value, 1000));
    assert.equal(cluster.disk('b').counts.syncs, syncs);
    assert.deepEqual(await read(), [{ ...atRaise, current: 100, peak: 120 }]);
    await cluster.settle(cluster.stop('b'));
    await cluster.pass(6000);
    assert.deepEqual(await read(), [{ ...atRaise, current: 100, peak: 120 }]);
    assert.ok(await report('a', 60, 1000));
    assert.deepEqual(await read(), [{ ...atRaise, current: 60, peak: 120 }]);
  });

  it('is stored while the alarm is pending, because it sets the value of the alarm @slow', async () => {
    const { rules, cluster, device, report } = await start(`${head}alarm: { raise: value > 80, for: 10s }`);
    for (const value of [90, 91, 92]) assert.ok(await report('a', value, 1000));
    await cluster.pass(10_000);
    assert.equal((await cluster.settle(rules.runner('a').describeKey('r', device)))?.alarm?.value, 92);
  });

  it('counts as the last hit for a new version of the rule that counts hits @slow', async () => {
    const { rules, cluster, device, report } = await start(alarm);
    assert.deepEqual([await report('a', 90, 20_000), await report('a', 91)], [true, true]);
    const next = `${head}alarm: { raise: value > 80, times: 2, within: 10s }`;
    const replace = (name: string) =>
      rules.runner(name).replace(must(yamlToRules(next, cluster.simulator)[0], 'a rule'));
    await cluster.settle(Promise.all(names.map(replace)));
    const active: unknown[] = [];
    for (const waitMs of [8000, 3000]) {
      await cluster.pass(waitMs);
      active.push((await cluster.settle(rules.runner('a').describeKey('r', device)))?.alarm?.active);
    }
    assert.deepEqual(active, [true, false]);
  });

  it('keeps the alarm when a new owner is paused, and gets a version that counts hits @slow', async () => {
    const { rules, cluster, device, report } = await start(alarm);
    assert.deepEqual([await report('a', 90, 20_000), await report('a', 91)], [true, true]);
    cluster.kill('b', 'reset');
    await cluster.pass(4000);
    for (const name of ['a', 'c']) rules.runner(name).pause('r', true);
    await cluster.pass(60_000);
    for (const name of ['a', 'c']) rules.runner(name).pause('r', false, true);
    const next = `${head}alarm: { raise: value > 80, times: 2, within: 15s }`;
    const replace = (name: string) =>
      rules.runner(name).replace(must(yamlToRules(next, cluster.simulator)[0], 'a rule'));
    await cluster.settle(Promise.all(['a', 'c'].map(replace)));
    await cluster.pass(2000);
    assert.equal((await cluster.settle(rules.runner('a').describeKey('r', device)))?.alarm?.active, true);
  });

  it('is stored while somebody watches the rule @slow', async () => {
    const { rules, cluster, report } = await start(`${head}alarm: { raise: value > 80, repeat: 1m }\nto: /out`);
    const fired: unknown[] = [];
    rules.runner('b').watch('r', ({ outcome, message }) => {
      if (outcome === 'fired') fired.push(message.value);
    });
    for (const value of [90, 91, 92]) assert.ok(await report('a', value, 1000));
    await cluster.pass(60_000);
    assert.deepEqual(fired, [92]);
  });

  for (const [afterMs, isKilled, stays] of [
    [61_000, false, true],
    [59_000, false, false],
    [61_000, true, true],
    [29_000, true, false],
  ] as const) {
    const what = `${stays ? 'keeps' : 'does not keep'} the alarm of a device that was removed ${afterMs} ms before`;
    it(`${what}${isKilled ? ', when the owner dies' : ''} @slow`, async () => {
      let removedMs = -Infinity;
      const text = 'name: r\nfrom: /device/boiler/{device}/report\neach: device\nalarm: { raise: value > 80 }';
      const { rules, cluster, device } = await start(text, {}, { findRemovals: async () => [removedMs] });
      const report = () => cluster.settle(nodeSinksOf(cluster.node('a')).keep(`/device/boiler/${device}/report`, 90));
      await report();
      await cluster.pass(25_000);
      await report();
      removedMs = cluster.node('a').parts.clock.wallMs() - afterMs;
      if (isKilled) cluster.kill('b', 'reset');
      await cluster.pass(45_000);
      const key = await cluster.settle(rules.runner('a').describeKey('r', device));
      assert.equal(key?.alarm?.active === true, stays);
    });
  }
});
