import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { UnconfirmedKeys } from '../../../../src/features/rules/state/unconfirmed-keys.ts';
import { NodeHealth, healthOf } from '../../../../src/host/node-health.ts';
import { eachPage } from '../../../../src/host/operations/paging.ts';
import { head, LocalRule } from './local-rule.ts';

const host = { heapLimitBytes: 400_000 };
const note = 'x'.repeat(5000);
const alarm = `${head}alarm: { raise: value.hot }\n`;
const keys = Array.from({ length: 50 }, (_, at) => `k${at + 10}`);

async function fill(rule: LocalRule, value: unknown): Promise<void> {
  for (const key of keys) {
    rule.send(key, value);
    await rule.pass(200);
  }
}

async function countAlive(values: readonly WeakRef<object>[]): Promise<number> {
  setFlagsFromString('--expose-gc');
  await setImmediate();
  (runInNewContext('gc') as () => void)();
  return values.filter((value) => value.deref() !== undefined).length;
}

function publishEach(rule: LocalRule, prefix: string): WeakRef<object>[] {
  return keys.slice(0, 20).map((key) => {
    const value = { key, note };
    rule.bus.publish(`${prefix}/${key}`, value);
    return new WeakRef(value);
  });
}

describe('a rule with large values', () => {
  it('keeps only the names of keys whose write is not confirmed', () => {
    const [unconfirmed, changed] = [new UnconfirmedKeys(), new Map([['a', { note }]])];
    unconfirmed.add(new Map())();
    unconfirmed.add(changed);
    changed.clear();
    assert.deepEqual([unconfirmed.has('a'), unconfirmed.has('b')], [true, false]);
  });

  it('writes a burst before its decoded keys fill the heap', async () => {
    const rule = await LocalRule.start(`${head}alarm: { silent: 1h }`, { host });
    publishEach(rule, '/in');
    await rule.pass(1);
    assert.ok((rule.runner.alarmRules()[0]?.[1].state.store.changedCount ?? Infinity) < 4);
  });

  it('rejects large keys beyond its capacity, and still raises small alarms and clears large ones', async () => {
    const rule = await LocalRule.start(alarm, { host });
    await fill(rule, { hot: true, note });
    assert.deepEqual([rule.stats.state?.alarms, rule.stats.counters.failed], [20, 30]);
    assert.match(rule.warnings.join(), /no memory left for large keys/);
    rule.send('small', { hot: true });
    rule.send('cold', { hot: false, note });
    rule.send('k11', { hot: true, note });
    rule.send('k10', { hot: false, note: note + note });
    assert.deepEqual(await rule.changes(6000), ['small raised', 'k10 cleared']);
    rule.send('large', { hot: true, note });
    assert.deepEqual(await rule.changes(200), ['large raised']);
    assert.deepEqual([rule.stats.counters.failed, rule.stats.counters.forgotten], [30, 1]);
  });

  it('ends the metering of a backfill that it rejects for capacity', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: "value.levels.exists(one, one > 2)" }`, { host });
    const value = { levels: [1, 2, 3], note };
    await fill(rule, value);
    const event = { topic: '/in/late', value, headers: {}, source: '', captures: {}, variables: undefined };
    assert.throws(() => rule.runner.alarmRules()[0]?.[1].state.backfill('late', event), /no memory left/);
    assert.equal(rule.runner.compiled()[0]?.meter?.close(), 0);
  });

  it('does not treat a device as silent if its reports are rejected for capacity', async () => {
    const rule = await LocalRule.start(`${head}alarm: { silent: 1m }`, { host });
    rule.send('known', 1);
    await fill(rule, note);
    rule.send('known', note);
    assert.ok(!(await rule.changes(59_000)).includes('known raised'));
    assert.ok((await rule.changes(2000)).includes('known raised'));
  });

  it('treats a device as silent if its rejected reports do not pass where', async () => {
    const rule = await LocalRule.start(`${head}where: previous == null\nalarm: { silent: 1m }`, { host });
    rule.send('known', 1);
    await fill(rule, note);
    const { failed } = rule.stats.counters;
    rule.send('known', note);
    const changes = await rule.changes(59_000);
    assert.deepEqual([rule.stats.counters.failed - failed, changes.includes('known raised')], [1, true]);
  });

  it('raises a warning with the fix at keysMax', async () => {
    const concerns = new NodeHealth({ wallMs: () => 0 });
    const rule = await LocalRule.start(alarm, { host: { health: concerns }, keysMax: 48 });
    await fill(rule, { hot: true });
    const [{ kind, subject, message, remedy } = assert.fail('no concern')] = concerns.listRaisedWarnings();
    assert.match(`${kind}: ${subject}: ${message} ${remedy}`, /^lost: rule r: .*Events: 2\..*raise keysMax/);
    assert.match(rule.warnings.join(), /48 keys/);
  });

  it('does not let an existing window grow beyond the capacity, and frees it when the windows end', async () => {
    const rule = await LocalRule.start(`${head}window: 1m\naggregate: { l: { last: value } }\nto: /out/x`, { host });
    await fill(rule, 1);
    await fill(rule, note);
    assert.equal((await rule.pass(60_000)).length, 50);
    rule.send('new', note);
    assert.deepEqual([await rule.pass(60_000), rule.stats.counters.failed], [[{ l: note }], 10]);
  });

  it('keeps pending outputs outside the heap, and runs all in order', async () => {
    const rule = await LocalRule.start(`${head}every: 1s\nsteps: [{ delay: 1s }, { to: /out/x }]`, { host });
    const values = publishEach(rule, '/in');
    await rule.pass(500);
    assert.ok((await countAlive(values)) < 5);
    assert.deepEqual(
      await rule.pass(30_000),
      keys.slice(0, 20).map((key) => ({ key, note })),
    );
  });

  it('keeps latest values outside the heap, and refuses large ones beyond its capacity', async () => {
    const rule = await LocalRule.start(`${head}with: { l: { latest: '/l/{device}' } }\nselect: '[l]'\nto: /out/x`, {
      host,
    });
    const values = publishEach(rule, '/l');
    await rule.pass(500);
    assert.ok((await countAlive(values)) < 5);
    for (const key of keys) rule.bus.publish(`/l/new-${key}`, note);
    rule.bus.publish('/l/small', 1);
    for (const key of ['k29', 'small', 'new-k59']) rule.send(key, 1);
    assert.deepEqual(await rule.pass(500), [[{ key: 'k29', note }], [1], [null]]);
    assert.match(rule.stats.lastError?.message ?? '', /latest/);
    assert.match(rule.warnings.join(), /no memory left for latest values/);
  });

  it('loads all stored alarms with a smaller heap, and lists each once in short pages', async () => {
    const heap = { heapLimitBytes: 1e9 };
    const text = `${alarm}---\n${alarm.replace('name: r', 'name: s')}`;
    const rules = new SimRules(1, ['a', 'b'], {
      rules: (clock) => yamlToRules(text, clock),
      host: heap,
      node: { data: '/data' },
    });
    const { cluster } = rules;
    await rules.start('a', 'b');
    await rules.awaitStable();
    for (const key of keys) cluster.node('a').bus.publish(`/in/${key}`, { hot: true, note });
    await cluster.pass(1000);
    heap.heapLimitBytes = host.heapLimitBytes;
    for (const name of ['a', 'b']) {
      await cluster.settle(rules.runner(name).stop());
      await cluster.settle(rules.startRules(name));
      await rules.awaitStable();
    }
    const node = cluster.node('a');
    const listed: string[] = [];
    for await (const { alarms, total } of eachPage((after) => cluster.settle(clusterAlarms(node).list({ after })))) {
      assert.deepEqual([alarms.length < 10, total], [true, 100]);
      listed.push(...alarms.map(({ key }) => key));
    }
    assert.deepEqual(listed, [...keys, ...keys]);
    cluster.node('a').bus.publish('/in/new', { hot: true, note });
    await cluster.pass(4000);
    const warnings = cluster.running.flatMap((name) => healthOf(cluster.node(name)).listRaisedWarnings());
    const concern = warnings.find(({ subject }) => subject === 'the overflow of rule r');
    assert.match(concern?.message ?? '', /max-old-space-size/);
  });
});
