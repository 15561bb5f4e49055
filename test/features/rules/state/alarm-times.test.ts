import assert from 'node:assert/strict';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { KeyState } from '../../../../src/features/rules/machine/key-state.ts';
import { isSameState } from '../../../../src/features/rules/state/dry-run.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { createMachine, toEvent } from '../machine/machine-fixture.ts';
import { head, LocalRule } from './local-rule.ts';

const reports = 'name: r\nfrom: /device/boiler/{device}/message/property/report\n';
const hot = 'alarm: { raise: value.t > 80 }';

/** The header of a report that has come through a gateway with its own time. */
const headers = { 'scalebus-order': '1 1 0' };

function report(rule: LocalRule, id: string, t: number, ageMs: number): void {
  rule.bus.publish(
    `/device/boiler/${id}/message/property/report`,
    { t, timeMs: rule.simulator.wallMs() - ageMs },
    { headers },
  );
}

describe('the timestamps and delays of an alarm', () => {
  it('prevent an older reading from clearing or raising it', async () => {
    const rule = await LocalRule.start(`${reports}each: device\n${hot}`);
    report(rule, 'a', 95, 0);
    report(rule, 'b', 20, 0);
    await rule.pass(1000);
    report(rule, 'a', 20, 3_600_000);
    report(rule, 'b', 95, 3_600_000);
    assert.deepEqual([await rule.changes(1000), rule.stats.counters.late], [[], 2]);
  });

  it('need no stored key for a healthy device', async () => {
    const rule = await LocalRule.start(`${reports}each: device\n${hot.replace(' }', ', for: 1m }')}`);
    report(rule, 'a', 20, 0);
    report(rule, 'b', 95, 1000);
    report(rule, 'b', 20, 0);
    await rule.pass(1000);
    assert.equal(rule.stats.state?.keys, 0);
  });

  it('let a device with a slow clock raise and clear it between reports that cannot be evaluated', async () => {
    const rule = await LocalRule.start(`${reports}each: device\n${hot}`);
    const changes = [];
    for (const t of [95, 20, 95]) {
      rule.bus.publish('/device/boiler/a/message/property/report', { timeMs: rule.simulator.wallMs() });
      report(rule, 'a', t, 120_000);
      changes.push(...(await rule.changes(20_000)));
    }
    assert.deepEqual(changes, ['a raised', 'a cleared', 'a raised']);
  });

  it('do not force a strict rule to write for a healthy device', () => {
    const { machine } = createMachine(`${reports}each: device\n${hot}`);
    const [state, codec] = [new KeyState('k'), createMsgpackCodec()];
    const take = (t: number, timeMs: number): unknown =>
      machine.take(
        state,
        { ...toEvent({ t, timeMs }), headers, topic: '/device/boiler/k/message/property/report' },
        timeMs,
      );
    take(95, 1000);
    take(20, 2000);
    const before = Object.assign({}, state);
    take(20, 100_000);
    assert.equal(isSameState(before, state, machine.plan, codec), true);
  });

  it('do not compare the clocks of two devices', async () => {
    const rule = await LocalRule.start(`${reports}${hot}`);
    report(rule, 'a', 20, 0);
    report(rule, 'b', 95, 5000);
    assert.deepEqual(await rule.changes(1000), ['all raised']);
  });

  it('follow a clock that was ahead, or was set back', async () => {
    const rule = await LocalRule.start(`${reports}each: device\n${hot}`);
    const ahead = { t: 95, timeMs: rule.simulator.wallMs() + 3_600_000 };
    rule.bus.publish('/device/boiler/a/message/property/report', ahead);
    report(rule, 'a', 20, 0);
    assert.deepEqual(await rule.changes(1000), ['a raised', 'a cleared']);
    report(rule, 'a', 95, 0);
    const changes = [await rule.changes(1000)];
    for (let count = 0; count < 3; count += 1) {
      report(rule, 'a', 20, 3_600_000);
      changes.push(await rule.changes(30_000));
    }
    assert.deepEqual(changes, [['a raised'], [], [], ['a cleared']]);
  });

  it('do not mistake an uptime for a date', async () => {
    const rule = await LocalRule.start(`${reports}each: device\n${hot}`);
    rule.bus.publish('/device/boiler/a/message/property/report', { t: 20, timeMs: 900_000 });
    rule.bus.publish('/device/boiler/a/message/property/report', { t: 95, timeMs: 2000 });
    assert.deepEqual(await rule.changes(1000), ['a raised']);
  });

  it("show what happened in a backlog, if they use the device's time", async () => {
    const rule = await LocalRule.start(
      `${reports}each: device\ntime: value.timeMs\n${hot.replace(' }', ', for: 1m }')}`,
    );
    report(rule, 'a', 95, 3_600_000);
    report(rule, 'a', 20, 3_000_000);
    report(rule, 'a', 95, 1_800_000);
    report(rule, 'a', 95, 1_740_000);
    const nowMs = rule.simulator.wallMs();
    const changes = ((await rule.pass(1000)) as Alarm[]).map(
      ({ change, atMs }) => `${change} ${(nowMs - atMs) / 1000}`,
    );
    // A timer waits for `late`, and an event does not.
    assert.deepEqual(changes, ['raised 3535', 'cleared 3000', 'raised 1740']);
  });

  it('do not compare devices of two products that share a key', async () => {
    const rule = await LocalRule.start(`${reports.replace('boiler', '*')}each: device\n${hot}`);
    report(rule, 'a', 20, 0);
    rule.bus.publish('/device/tank/a/message/property/report', { t: 95, timeMs: rule.simulator.wallMs() - 5000 });
    assert.deepEqual(await rule.changes(1000), ['a raised']);
  });

  it('delay its clearing by clearFor, and restart that delay', async () => {
    const rule = await LocalRule.start(`${head}alarm: { raise: value.t > 80, clearFor: 10s }`);
    rule.send('a', { t: 95 }, { t: 20 });
    assert.deepEqual(await rule.changes(9000), ['a raised']);
    rule.send('a', { t: 95 }, { t: 21 }, {});
    assert.deepEqual(await rule.changes(9000), []);
    const [{ change, value }] = (await rule.pass(2000)) as [{ change: string; value: unknown }];
    assert.deepEqual([change, value], ['cleared', { t: 21 }]);
  });

  it('let an empty window start the clearFor delay', async () => {
    const rule = await LocalRule.start(`${head}window: 10s\nalarm: { raise: count > 0, clearFor: 1m }`);
    rule.send('a', 1);
    assert.deepEqual([await rule.changes(79_000), await rule.changes(2000)], [['a raised'], ['a cleared']]);
  });

  for (const field of ['raise: true, for', 'silent']) {
    it(`differ for each key with ${field}, also after a change of the rule`, async () => {
      const rule = await LocalRule.start(`${head}alarm: { ${field}: 1h }`);
      rule.send('a', { wait: '5s' });
      await rule.pass(500);
      await rule.replace(`${head}alarm: { ${field}: value.wait }`);
      rule.send('b', { wait: '20s' });
      assert.deepEqual([await rule.changes(10_000), await rule.changes(11_000)], [['a raised'], ['b raised']]);
      rule.send('c', { wait: 5 });
      await rule.pass(100);
      assert.match(rule.stats.lastError?.message ?? '', /a time with its unit/);
    });
  }
});
