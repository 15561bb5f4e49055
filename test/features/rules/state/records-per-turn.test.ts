import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { Pending } from '../../../../src/base/pending.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import type { RuleCluster } from '../../../../src/features/rules/state/rule-host.ts';
import {
  createLocalRole,
  latestMark,
  readList,
  type RuleRole,
  type SlotChange,
  writeList,
} from '../../../../src/features/rules/state/rule-role.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import type { KeyCall, PlacementRole } from '../../../../src/state/placement/api.ts';
import { head, LocalRule } from './local-rule.ts';

const note = 'x'.repeat(10_000);
const keys = Array.from({ length: 200 }, (_, at) => `k${at + 100}`);
/** A third of the records of one rule. */
const turnBytesMax = 700_000;
const real = createMsgpackCodec({ codeGeneration: false });

/** Counts the bytes of the single records that rules decode in each turn. Each role begins with the `stored` records. */
async function start(text: string, stored: readonly SlotChange[] = [], heapLimitBytes = Infinity) {
  const decoded = new Map<number, number>();
  const roles = new Map<string, RuleRole>();
  const joined: PlacementRole[] = [];
  let rule: LocalRule | undefined;
  const decode = (bytes: Uint8Array): unknown => {
    const turn = rule?.simulator.now() ?? 0;
    if (bytes.length < 10 * note.length) decoded.set(turn, (decoded.get(turn) ?? 0) + bytes.length);
    return real.decode(bytes);
  };
  const join = (given: PlacementRole): RuleRole['placed'] => {
    const role = createLocalRole(given);
    joined.push(given);
    roles.set(given.name, role);
    void role.placed.writeSlot(0, stored);
    return role.placed;
  };
  const placement = { join, call: (call: KeyCall) => roles.get(call.role)?.call(call) };
  const cluster = { placement, slots: 1, clockId: 1, aheadOf: () => 0 } as unknown as RuleCluster;
  const host = { codec: { ...real, encode: (value: unknown) => real.encode(value), decode }, heapLimitBytes };
  rule = await LocalRule.start(text, { host, cluster, turnMs: 1 });
  const checkTurns = (): void => {
    assert.ok(Math.max(...decoded.values()) < turnBytesMax, `decoded in each turn: ${[...decoded.values()].join()}`);
  };
  const placed = [...roles.values()][0]?.placed ?? assert.fail();
  return { rule, decoded, checkTurns, placed, role: joined[0] ?? assert.fail() };
}

describe('large windows that end together', () => {
  const fields =
    'from: /in/{device}\neach: device\nwindow: 10s\naggregate: { who: { last: device }, all: { last: value } }';
  const toRule = (name: string): string => `name: ${name}\n${fields}\nselect: who\nto: /out/a`;

  it('are decoded over several turns, and keep their order', async () => {
    const { rule, decoded, checkTurns } = await start(toRule('r'));
    for (const key of keys) rule.send(key, note);
    await rule.pass(1000);
    decoded.clear();
    assert.deepEqual(await rule.pass(9100), keys);
    checkTurns();
  });

  it('share the limit of a turn with those of other rules', async () => {
    const { rule, decoded, checkTurns } = await start(keys.slice(0, 10).map(toRule).join('\n---\n'));
    for (const key of keys.slice(0, 20)) rule.send(key, note);
    await rule.pass(1000);
    decoded.clear();
    assert.equal((await rule.pass(9100)).length, 200);
    checkTurns();
  });
});

describe('large outputs that are confirmed together', () => {
  it('are decoded over several turns, and keep their order', async () => {
    const text = `${head}where: 'previous == null'\nsteps: [{ select: device, to: /out/a }]`;
    const { rule, decoded, checkTurns, placed } = await start(text, [], 8_000_000);
    const [confirmation, { writeSlot }] = [new Pending(), placed];
    mock.method(placed, 'writeSlot', async (slot: number, changes: readonly SlotChange[]) => {
      const [result] = await Promise.all([writeSlot(slot, changes), confirmation.promise]);
      return result;
    });
    for (const key of keys) rule.send(key, note);
    assert.deepEqual(await rule.pass(1000), []);
    decoded.clear();
    confirmation.resolve();
    assert.deepEqual(await rule.pass(100), keys);
    checkTurns();
  });
});

describe('the stored latest values of a rule', () => {
  const text = `${head}with: { other: { latest: '/other/{device}' } }\nselect: "other == null ? 'none' : other.key"\nto: /out/a`;
  const toRecord = (key: string): SlotChange => ({
    key: `${latestMark}/other/${key}`,
    value: writeList(real, [{ key, note }]),
  });

  it('are decoded over several turns, and an event finds one that is still unread', async () => {
    const { rule, checkTurns } = await start(text, keys.map(toRecord));
    await rule.pass(0);
    rule.bus.publish('/other/k298', { key: 'newer' });
    for (const key of ['k299', 'k298']) rule.send(key, 1);
    assert.deepEqual(await rule.pass(1000), ['k299', 'newer']);
    checkTurns();
    for (const key of keys) rule.send(key, 1);
    assert.deepEqual(await rule.pass(1000), keys.with(198, 'newer'));
  });

  /** The node hears a newer value before it gets the slot, so it does not write that at once. */
  async function startWithNewer() {
    const started = await start(text, keys.map(toRecord));
    const { rule, role } = started;
    role.released?.(0, 'handed-over');
    rule.bus.publish('/other/k299', { key: 'newer' });
    role.loaded?.(0);
    return started;
  }
  const newer = { key: `${latestMark}/other/k299`, value: writeList(real, [{ key: 'newer' }]) };

  it('are up to date after a stop, also those that are still unread', async () => {
    const { rule, placed } = await startWithNewer();
    await Promise.all([rule.runner.stop(), rule.simulator.runAsync(1000)]);
    assert.deepEqual(placed.read(newer.key), newer.value);
  });

  it('are up to date in the response to a starting node, also those that are still unread', async () => {
    const { role } = await startWithNewer();
    const body = writeList(real, ['latest']);
    const { answer } = await role.handle({ key: 'k', slot: 0, body, from: 'b', remainingMs: 1000 });
    const [records] = readList<[[string, Uint8Array][]]>(real, answer);
    assert.deepEqual(readList(real, new Map(records).get(newer.key) ?? assert.fail()), [{ key: 'newer' }]);
  });

  it('lose only a corrupt record, which is reported and deleted', async () => {
    const damaged = { ...toRecord('a'), value: real.encode('no list') };
    const { rule, placed } = await start(text, [damaged, toRecord('b')]);
    await rule.pass(1000);
    for (const key of ['a', 'b']) rule.send(key, 1);
    assert.deepEqual([await rule.pass(1000), placed.read(damaged.key)], [['none', 'b'], undefined]);
    assert.match(rule.stats.lastError?.message ?? '', /damaged/);
  });
});

describe('a rule that is deleted before it has read its keys', () => {
  it('decodes them over several turns, and clears only the active alarms', async () => {
    const text = `${head}where: 'previous != value'\nalarm: { raise: value.hot }`;
    const { rule, decoded, checkTurns } = await start(text);
    for (const key of keys) rule.send(key, { hot: true, note });
    rule.send('k100', { hot: false });
    await rule.pass(1000);
    decoded.clear();
    await rule.replace(text);
    const ended: string[] = [];
    rule.bus.subscribe('/alarm/*/*', ({ value }) => void ended.push((value as Alarm).key));
    await Promise.all([rule.runner.stop('deleted'), rule.simulator.runAsync(1000)]);
    assert.deepEqual(ended, keys.slice(1));
    checkTurns();
  });
});
