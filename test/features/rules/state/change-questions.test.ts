import assert from 'node:assert/strict';
import { must } from '../../../../src/core/assert.js';
import { SimRules, textToRules } from '../../../../src/features/rules/sim/sim-rules.js';
import { keeperOf } from '../../../../src/state/takers/api/keeper-of.js';
import { withCopies } from '../../../../src/testing/sim-cluster.js';

const names = ['a', 'b', 'c'];
const head = 'name: r\nfrom: /in/{device}\neach: device\n';
const alarm = `${head}alarm: { raise: value > 80 }`;

/** The node `b` owns the key of `device`. */
async function start(text: string) {
  const rules = new SimRules(1, names, { rules: (clock) => textToRules(text, clock), node: withCopies(names) });
  const { cluster } = rules;
  await rules.start(...names);
  await cluster.pass(6000);
  await rules.calm();
  const keys = Array.from({ length: 50 }, (_, index) => `d${index}`);
  const device = must(
    keys.find((key) => rules.ownerOf(key) === 'b'),
    'a key of b',
  );
  /** True if the report is acknowledged within this time. */
  const report = async (node: string, value: unknown, waitMs = 50): Promise<boolean> => {
    let isKept = false;
    const outcome = must(keeperOf(cluster.node(node)), 'the keeper').keep(`/in/${device}`, value);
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
  return { rules, cluster, device, report, countSyncs, sum };
}

describe('a report that changes nothing in a rule', function () {
  this.timeout(120_000);

  it('is stored nowhere and counted once, also after an alarm of its key @slow', async () => {
    const { report, countSyncs, sum } = await start(alarm);
    assert.ok(await report('a', 20));
    assert.equal(await countSyncs(21), 0);
    assert.ok((await countSyncs(90)) > 0);
    assert.ok(await report('c', 20));
    assert.equal(await countSyncs(22), 0);
    assert.deepEqual([sum('in'), sum('matched'), sum('held'), sum('out')], [11, 11, 9, 2]);
  });

  it('is stored nowhere if it equals the previous one @slow', async () => {
    const { report, countSyncs, sum } = await start(
      `${head}where: previous == null || value.on != previous.on\nto: /out`,
    );
    assert.ok(await report('a', { on: true, n: 1 }));
    assert.equal(await countSyncs({ on: true, n: 1 }), 0);
    assert.ok((await countSyncs({ on: true, n: 2 })) > 0);
    assert.deepEqual([sum('in'), sum('matched'), sum('filtered')], [7, 1, 6]);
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

  it('is stored nowhere if it comes while the owner is still asked about the one before @slow', async () => {
    const { cluster, report, sum } = await start(alarm);
    assert.ok(await report('a', 20, 1000));
    const before = cluster.disk('b').counts.syncs;
    cluster.network.machine('b').loop.pause(300);
    for (let count = 0; count < 20; count += 1) await report('a', 20, 25);
    assert.ok(await report('a', 20, 400));
    assert.deepEqual([cluster.disk('b').counts.syncs - before, sum('held')], [0, 22]);
  });

  it('stays behind a change that waits for the answer to an earlier question @slow', async () => {
    const { cluster, report, sum } = await start(alarm);
    assert.ok(await report('a', 20, 1000));
    cluster.network.machine('b').loop.pause(300);
    for (const value of [20, 90, 20, 20]) await report('a', value, 50);
    await cluster.pass(1000);
    assert.deepEqual([sum('held'), sum('out')], [3, 2]);
  });

  it('waits for the confirmation of the change by which it has no effect @slow', async () => {
    const { cluster, report } = await start(alarm);
    assert.ok(await report('b', 90, 1000));
    cluster.network.faults.cut('b', 'a');
    assert.deepEqual([await report('b', 20), await report('c', 20)], [false, false]);
  });

  it('is not acknowledged by an owner whose lease is over @slow', async () => {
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
    const keeper = must(keeperOf(cluster.node('a')), 'the keeper');
    const devices = Array.from({ length: 20 }, (_, index) => `d${index}`);
    const reportAll = (value: number) => Promise.all(devices.map((one) => keeper.keep(`/in/${one}`, value)));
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

  it('is shown to those who watch the rule at the owner @slow', async () => {
    const { rules, report } = await start(alarm);
    assert.ok(await report('a', 20));
    const outcomes: string[] = [];
    rules.runner('b').watch('r', ({ outcome }) => void outcomes.push(outcome));
    assert.ok(await report('a', 20));
    assert.deepEqual(outcomes, ['held']);
  });
});
