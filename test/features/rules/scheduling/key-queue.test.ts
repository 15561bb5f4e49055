import assert from 'node:assert/strict';
import type { RuleEvent } from '../../../../src/features/rules/machine/rule-effects.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import type { KeyedRule } from '../../../../src/features/rules/state/keyed-rule.ts';
import type { RuleCluster } from '../../../../src/features/rules/state/rule-host.ts';
import { createLocalRole, type RuleRole } from '../../../../src/features/rules/state/rule-role.ts';
import type { PlacedRole, PlacementRole } from '../../../../src/state/placement/api.ts';
import { head, LocalRule } from '../state/local-rule.ts';

/** A search is priced by the length of its list, and this one ends at the first item. So it is cheap for a test. */
const costly = "'value.list.all(x, 0.0 in value.list)'";
const zeros = (length: number): number[] => Array.from({ length }, () => 0);
const thousand = zeros(1000);
/** With `costly`, one such event takes more than twice the steps of a turn. */
const heavy = (more: object = {}): object => ({ list: thousand, ...more });
const light = (more: object = {}): object => ({ list: [0], ...more });
const alarm = `${head}where: ${costly}\nalarm: { raise: value.on }\n`;
/** Work that waits for the next turn waits for twice this time. */
const turnMs = 10;

function toEvent(key: string, value: unknown): RuleEvent {
  return { topic: `/in/${key}`, value, headers: {}, source: 'a', captures: { device: key }, variables: undefined };
}

function keyedOf(rule: LocalRule): KeyedRule {
  return rule.runner.alarmRules()[0]?.[1] ?? assert.fail();
}

async function start(text: string, options: Parameters<typeof LocalRule.start>[1] = {}): Promise<LocalRule> {
  const rule = await LocalRule.start(text, { turnMs, ...options });
  await rule.pass(1000);
  return rule;
}

/** One slot, whose handover the test can begin. */
function createOneSlot(): { readonly cluster: RuleCluster; readonly flush: () => void } {
  let given: PlacementRole | undefined;
  let local: RuleRole | undefined;
  const placement: RuleCluster['placement'] = {
    join: (role) => (local = createLocalRole((given = role))).placed as PlacedRole,
    call: (request) => local?.call(request) ?? assert.fail(),
  };
  return { cluster: { placement, slots: 1, clockId: 0, aheadOf: () => 0 }, flush: () => given?.flush?.(0) };
}

describe('events of a stateful rule that are queued for the step budget of a turn', () => {
  it('never include the cheap events of another rule', async () => {
    const rule = await start(`${head}alarm: { raise: value }\n---\n{ name: s, from: /s, where: ${costly}, to: /x }`);
    rule.bus.publish('/s', heavy());
    for (let sent = 0; sent < 300; sent += 1) rule.send(`d${sent % 10}`, false);
    assert.equal(rule.stats.counters.in, 300);
  });

  it('are processed before a timer that they cancel', async () => {
    const rule = await start(`${head}where: ${costly}\nalarm: { silent: 1s }`);
    rule.send('a', light());
    await rule.pass(900);
    for (let sent = 0; sent < 15; sent += 1) rule.send('a2', heavy());
    rule.send('a', light());
    assert.deepEqual(await rule.changes(900), []);
    assert.deepEqual((await rule.changes(300)).toSorted(), ['a raised', 'a2 raised']);
  });

  it('count in the window in which they arrived', async () => {
    const rule = await start(`${head}where: ${costly}\nwindow: 1s\naggregate: { n: count }\nselect: n\nto: /out/n`);
    await rule.pass(900);
    for (let sent = 0; sent < 15; sent += 1) rule.send('a', heavy());
    assert.deepEqual(await rule.pass(2000), [15]);
  });

  it('are processed before an acknowledged report of their key', async () => {
    const rule = await start(alarm);
    rule.send('b', heavy({ on: false }));
    rule.send('a', light({ on: true }));
    const give = async () => keyedOf(rule).take('a', toEvent('a', light({ on: false })), 'id');
    await assert.rejects(give(), { code: 'overloaded' });
    assert.deepEqual(await rule.changes(100), ['a raised']);
    await give();
    assert.deepEqual(await rule.changes(500), ['a cleared']);
  });

  it('are processed before such a report even in a turn that still accepts reports', async () => {
    const rule = await start(alarm);
    rule.send('b', { list: zeros(700), on: false });
    rule.send('a', light({ on: true }));
    assert.equal(rule.stats.counters.in, 1);
    await keyedOf(rule).take('a', toEvent('a', light({ on: false })), 'id');
    assert.deepEqual(await rule.changes(500), ['a raised', 'a cleared']);
  });

  it('prevent a report of their key from being skipped as a no-op', async () => {
    const rule = await start(alarm);
    // A slot answers only after its first confirmed write.
    rule.send('b', light({ on: true }));
    await rule.pass(1000);
    rule.send('b', { list: zeros(700), on: false });
    rule.send('a', light({ on: true }));
    const judge = (key: string) =>
      keyedOf(rule).state.evaluateQuery([{ key, event: toEvent(key, light({ on: false })), takenMs: 0, id: 'id' }])[0];
    assert.deepEqual([judge('a'), judge('c')], [null, 'held']);
  });

  it('start no timer after the removal of their device', async () => {
    const rule = await start(`${head}where: ${costly}\nalarm: { silent: 1s }`);
    rule.send('a', heavy(), light());
    await keyedOf(rule).forget('a', '/device/p/a/removed');
    assert.deepEqual(await rule.changes(3000), []);
  });

  it('are processed before their slot is handed over', async () => {
    const { cluster, flush } = createOneSlot();
    const rule = await start(alarm, { cluster });
    rule.send('a', heavy({ on: true }), heavy({ on: false }), light({ on: true }));
    assert.equal(rule.stats.counters.in, 1);
    flush();
    assert.equal(rule.stats.counters.in, 3);
    assert.deepEqual(await rule.changes(500), ['a raised', 'a cleared', 'a raised']);
  });

  for (const [drainMs, taken, lost] of [
    [2000, 3, 0],
    [0, 1, 2],
  ] as const) {
    it(`are processed or counted as lost at a stop that waits for ${drainMs} ms`, async () => {
      const rule = await start(alarm, { drainMs });
      rule.send('a', heavy({ on: true }), heavy({ on: false }), light({ on: true }));
      await Promise.all([rule.runner.stop(), rule.pass(3000)]);
      assert.deepEqual([rule.stats.counters.in, rule.stats.counters.lost], [taken, lost]);
    });
  }

  it('take turns with those of another rule, and with its timers', async () => {
    const other = `{ name: s, from: /s, each: topic, where: ${costly}, alarm: { raise: 'false' } }`;
    const rule = await start(`${head}where: ${costly}\nalarm: { silent: 100ms }\n---\n${other}`);
    for (let sent = 0; sent < 40; sent += 1) rule.bus.publish('/s', heavy());
    rule.send('a', heavy(), light());
    assert.deepEqual(await rule.changes(600), ['a raised']);
    assert.equal(rule.stats.counters.in, 2);
  });

  it('keep their order when other nodes forward them @slow', async () => {
    const text = `${head}where: ${costly}\nselect: '[key, value.at, previous == null ? -1.0 : previous.at]'\nto: /out`;
    const names = ['a', 'b'];
    const rules = new SimRules(1, names, { rules: (clock) => yamlToRules(text, clock) });
    await rules.start(...names);
    await rules.awaitStable();
    const { bus } = rules.cluster.node('a');
    const seen: unknown[] = [];
    bus.subscribe('/out', ({ value }) => void seen.push(value));
    await rules.cluster.pass(500);
    const key =
      zeros(30)
        .map((_, at) => `d${at}`)
        .find((one) => rules.ownerOf(one) === 'b') ?? assert.fail();
    const places = zeros(8).map((_, at) => at);
    for (const at of places) bus.publish(`/in/${key}`, (at % 2 === 0 ? heavy : light)({ at }));
    await rules.cluster.pass(1000);
    assert.deepEqual(
      seen,
      places.map((at) => [key, at, at - 1]),
    );
  });
});

describe('long work for the timers and outputs of a stateful rule', () => {
  it('spreads timers over turns, and fires each once', async () => {
    const fields = `window: 1s\naggregate: { newest: { last: value.list } }\nhaving: 'newest.all(x, 0.0 in newest)'`;
    const rule = await start(`${head}${fields}\nselect: key\nto: /out/key`);
    const keys = ['a', 'b', 'c', 'd'];
    for (const key of keys) rule.send(key, heavy());
    const first = await rule.pass(1010);
    assert.equal(rule.stats.counters.fired, 1);
    assert.deepEqual(new Set([...first, ...(await rule.pass(1000))]), new Set(keys));
    assert.equal(rule.stats.counters.published, 4);
  });

  const steps = `steps: [{ if: ${costly}, select: value.at, to: /out/at }]`;

  it('keeps the order of outputs while one of them pauses', async () => {
    const rule = await start(`${head}where: 'previous == null || true'\n${steps}`);
    rule.send('a', light({ at: 0 }), heavy({ at: 1 }), light({ at: 2 }), heavy({ at: 3 }), light({ at: 4 }));
    assert.deepEqual(await rule.pass(2000), [0, 1, 2, 3, 4]);
    assert.equal(rule.stats.state?.pending, 0);
  });

  it('accepts events while an output pauses', async () => {
    const rule = await start(`${head}where: 'previous == null || true'\n${steps}`);
    rule.send('a', heavy({ at: 0 }));
    assert.deepEqual(await rule.pass(40), []);
    rule.send('a', light({ at: 1 }));
    assert.equal(rule.stats.counters.in, 2);
    assert.deepEqual(await rule.pass(2000), [0, 1]);
  });
});

describe('an update of a rule with queued events', () => {
  const version = (from: string, name: string): string =>
    `{ name: r, from: ${from}, where: ${costly}, select: '"${name}"', to: /out/a }`;

  it('passes them to the next version', async () => {
    const rule = await start(version('/in/a', 'old'));
    rule.send('a', heavy(), light());
    await rule.replace(version('/in/a', 'new'));
    assert.deepEqual(await rule.pass(1000), ['new', 'new']);
  });

  for (const [drainMs, outputs, lost] of [
    [2000, ['old', 'old'], 0],
    [0, [], 2],
  ] as const) {
    it(`passes none to a version with other topics, if it waits for ${drainMs} ms`, async () => {
      const rule = await start(version('/in/a', 'old'), { drainMs });
      rule.send('a', heavy(), light());
      const [, seen] = await Promise.all([rule.replace(version('/in/b', 'new')), rule.pass(1000)]);
      assert.deepEqual([seen, rule.stats.counters.lost], [outputs, lost]);
    });
  }
});
