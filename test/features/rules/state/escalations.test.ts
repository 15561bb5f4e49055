import assert from 'node:assert/strict';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import { finishNow } from '../../../../src/base/time/slices.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { describeFlow } from '../../../../src/features/rules/check/describe-flow.ts';
import { readKeyRecord, writeKeyRecord } from '../../../../src/features/rules/machine/key-record.ts';
import { KeyState } from '../../../../src/features/rules/machine/key-state.ts';
import { mergeAlarms } from '../../../../src/features/rules/machine/merge-state.ts';
import { shiftState } from '../../../../src/features/rules/machine/move-state.ts';
import { ruleFields } from '../../../../src/features/rules/options.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { builtInSteps } from '../../../../src/features/rules/steps/built-in-steps.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { hideSecrets } from '../../../../src/state/resources/api/hide-secrets.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { createMachine, toEvent } from '../machine/machine-fixture.ts';
import { outputsOf } from '../dry-run-fixture.ts';
import { head, LocalRule } from './local-rule.ts';

const minute = 60_000;
const alarm = `${head}alarm: { raise: value }\n`;
const step = (name: string): string => `to: /out/x, select: { key: key, change: '"${name}"' }`;
const text = `${alarm}escalate: [{ after: 10m, ${step('first')} }, { after: 30m, ${step('second')} }]`;

describe('an alarm that nobody acknowledges', () => {
  it('notifies the shift and then the manager, as in the guide', async () => {
    const guide = readNamedBlock('docs/guide/alarms.md', 'leak');
    const event = { topic: '/device/leak/k1/message/property/report', value: { properties: { wet: true } } };
    assert.deepEqual(
      (await outputsOf(guide, [event])).map((line) => line.replace(/\{.*"change":"(\w+)".*"atMs":(\d+).*/, '$1 $2')),
      [
        '/alarm/leak/k1 raised 0',
        '/alarm/leak/k1 escalated 900000',
        '/page/shift escalated 900000',
        '/alarm/leak/k1 escalated 3600000',
        'POST https://example.com/manager {"text":"Nobody looks after the leak at k1"}',
      ],
    );
  });

  it('runs each step once until it is acknowledged or cleared, and starts over with the next alarm', async () => {
    const rule = await LocalRule.start(text);
    for (const key of ['a', 'b', 'c']) rule.send(key, true);
    assert.equal((await rule.changes(10 * minute - 1)).length, 3);
    rule.send('a', true);
    assert.deepEqual(
      (await rule.changes(1)).filter((line) => line.endsWith('first')),
      ['a first', 'b first', 'c first'],
    );
    void rule.bus.request('/alarm/r/b/acknowledge', {});
    rule.send('c', false, true);
    assert.deepEqual((await rule.changes(1000)).toSorted(), ['b seen', 'c cleared', 'c raised']);
    assert.deepEqual((await rule.runner.describeKey('r', 'a'))?.timers, [
      { kind: 'escalate', remainingMs: 20 * minute - 1000 },
    ]);
    const later = (await rule.changes(600 * minute)).filter((line) => !line.endsWith('escalated'));
    assert.deepEqual(later, ['c first', 'a second', 'c second']);
  });

  it("counts from its raise if stored by a version without escalate, and otherwise follows a new owner's clock", () => {
    const codec = createMsgpackCodec({ codeGeneration: false });
    const { machine, outputs } = createMachine(text);
    const store = (raising: typeof machine): KeyState => {
      const [state, writer] = [new KeyState('k'), new ByteWriter()];
      raising.take(state, toEvent(true), 1000);
      writeKeyRecord(writer, { shape: 1, clock: 1 }, state, codec);
      return readKeyRecord('k', writer.view(), codec);
    };
    const [old, moved] = [store(createMachine(alarm).machine), store(machine)];
    shiftState(machine.plan, moved, 5000);
    assert.deepEqual([old.unseenMs, machine.dueMs(old), machine.dueMs(moved)], [undefined, 601_000, 606_000]);
    machine.advance(old, 100 * minute);
    assert.deepEqual(
      (outputs as Alarm[]).map(({ escalation }) => escalation),
      [undefined, 1, 2],
    );
    mergeAlarms(moved, old);
    assert.equal(machine.dueMs(moved), Infinity);
  });

  it('is rejected with invalid delays, and hides its secrets like other steps', () => {
    const mistakes = [
      [`${head}to: /a\nescalate: [{ after: 1m, to: /b }]`, /escalate together with alarm/],
      [`${alarm}escalate: [{ to: /b }]`, /a field "after"/],
      [`${alarm}escalate: [{ after: 5, to: /b }]`, /the time since the raise/],
      [`${alarm}escalate: [{ after: 1m }]`, /a step with one of/],
      [`${alarm}escalate: [{ after: 2m, to: /b }, { after: 2m, to: /b }]`, /a later time than in the step before/],
      [`${alarm}steps: [{ after: 2m, to: /b }]`, /after/],
    ] as const;
    for (const [given, message] of mistakes) {
      assert.throws(() => yamlToRules(given, new Simulator({ seed: 1 })), { message });
    }
    const secret = `${alarm}escalate: [{ after: 1m, http: { url: 'https://a.example/b', headers: { authorization: hunter2 } } }]`;
    const flow = finishNow(describeFlow(secret, builtInSteps));
    assert.equal(flow.actions[0]?.steps?.[0]?.after, '1m');
    assert.doesNotMatch(finishNow(hideSecrets(secret, ruleFields)) + JSON.stringify(flow), /hunter2/);
  });

  it('escalates once and in time when its node dies before, between and during its steps @slow', async () => {
    const names = ['a', 'b', 'c', 'd', 'e'];
    const slow = `${alarm}escalate: [{ after: 20s, to: /out/1 }, { after: 40s, steps: [{ to: /out/2 }, { delay: 5s }, { to: /out/3 }] }]`;
    const rules = new SimRules(1, names, { rules: (clock) => yamlToRules(slow, clock) });
    const { cluster } = rules;
    await rules.start(...names.slice(1));
    const { bus } = await cluster.settle(cluster.start('a'));
    await rules.awaitStable();
    const got: { topic: string; id: string | undefined; atMs: number }[] = [];
    bus.subscribe(
      '/out/*',
      ({ topic, headers }) => void got.push({ topic, id: headers['rule-id'], atMs: cluster.simulator.now() }),
    );
    await cluster.pass(500);
    const startMs = cluster.simulator.now();
    bus.publish('/in/k', true);
    for (const atMs of [5000, 25_000, 42_000]) {
      await cluster.pass(startMs + atMs - cluster.simulator.now());
      cluster.kill(rules.ownerOf('k') ?? assert.fail(), 'reset');
    }
    await cluster.pass(60_000);
    assert.deepEqual(
      got.map(({ topic }) => topic),
      ['/out/1', '/out/2', '/out/2', '/out/3'],
    );
    assert.deepEqual(
      got.slice(0, 2).map(({ atMs }) => Math.round((atMs - startMs) / 1000)),
      [20, 40],
    );
    assert.equal(got[1]?.id, got[2]?.id ?? 'an id');
  });
});
