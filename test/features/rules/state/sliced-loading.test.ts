import assert from 'node:assert/strict';
import { toScopedRequest } from '../../../../src/features/rules/scoped-alarms.ts';
import type { RuleCluster } from '../../../../src/features/rules/state/rule-host.ts';
import { createLocalRole } from '../../../../src/features/rules/state/rule-role.ts';
import type { PlacementRole } from '../../../../src/state/placement/api.ts';
import type { PermissionHolder } from '../../../../src/host/operations/operation-request.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { head, LocalRule } from './local-rule.ts';

const note = 'x'.repeat(10_000);
const keyCount = 150;

/** A rule with large keys in one slot, which counts the records that it decodes in each turn. */
async function startFilled(text: string) {
  const real = createMsgpackCodec({ codeGeneration: false });
  const decoded = new Map<number, number>();
  const decode = (bytes: Uint8Array): unknown => {
    decoded.set(rule.simulator.now(), (decoded.get(rule.simulator.now()) ?? 0) + 1);
    return real.decode(bytes);
  };
  const codec = { ...real, encode: (value: unknown) => real.encode(value), decode };
  const rule: LocalRule = await LocalRule.start(text, { host: { codec }, turnMs: 1 });
  for (let at = 1; at <= keyCount; at += 1) rule.send(`k${at}`, { hot: true, note });
  await rule.pass(1000);
  decoded.clear();
  return { rule, decoded, keyed: rule.runner.alarmRules()[0]?.[1] ?? assert.fail() };
}

describe('a rule that reads its stored keys', () => {
  it('decodes few in each turn, also for an event or a list, and loses no change @slow', async () => {
    const text = `${head}alarm: { raise: value.hot }`;
    const { rule, decoded, keyed } = await startFilled(text);
    await rule.replace(text);
    rule.send('k150', { hot: false });
    rule.send('k149', { hot: true });
    const { served } = keyed.ownAlarms('', 1);
    assert.deepEqual(await rule.changes(1000), ['k150 cleared']);
    assert.ok(Math.max(...decoded.values()) < 40, `decoded in each turn: ${[...decoded.values()].join()}`);
    assert.deepEqual([served, keyed.ownAlarms('', 1).served], [[], [[0, 149]]]);
    assert.equal(rule.stats.state?.keys, keyCount);
  });

  it('does not report an unread alarm as nonexistent to an account with a scope', async () => {
    const caller = { deviceScope: [], principal: { scope: {} } } as unknown as PermissionHolder;
    const page = { alarms: [], total: 0, partial: true, moving: true } as const;
    await assert.rejects(
      toScopedRequest({ rule: 'r', key: 'k' }, caller, async () => page),
      { code: 'unavailable' },
    );
  });

  it('applies a clock jump once to an unread key from another node', async () => {
    const text = `${head}alarm: { silent: 1m }`;
    const cluster = {
      placement: { join: (role: PlacementRole) => createLocalRole(role).placed },
      slots: 1,
      clockId: 1,
      aheadOf: (clockId: number): number => (clockId === cluster.clockId ? 0 : rule.stepMs),
    };
    const rule: LocalRule = await LocalRule.start(text, { cluster: cluster as unknown as RuleCluster, turnMs: 1 });
    rule.send('foreign', 1);
    await rule.pass(1000);
    cluster.clockId = 2;
    rule.send('own', 1);
    await rule.pass(1000);
    await rule.replace(text);
    rule.send('new', 1);
    rule.stepMs = 3_600_000;
    assert.deepEqual(await rule.changes(57_000), []);
    assert.deepEqual(await rule.changes(4000), ['foreign raised', 'own raised', 'new raised']);
  });

  it('shifts each timer only once if loading restarts before it has finished @slow', async () => {
    const text = `${head}alarm: { silent: 1m }`;
    const { rule, keyed } = await startFilled(text);
    keyed.state.pause(true);
    await rule.pass(20_000);
    keyed.state.pause(false);
    await rule.pass(3);
    await rule.replace(text);
    assert.equal((await rule.pass(58_000)).length, 0);
    assert.equal((await rule.pass(2000)).length, keyCount);
  });
});
