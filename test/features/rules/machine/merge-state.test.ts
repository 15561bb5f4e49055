import assert from 'node:assert/strict';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { readKeyRecord, writeKeyRecord } from '../../../../src/features/rules/machine/key-record.ts';
import { KeyState } from '../../../../src/features/rules/machine/key-state.ts';
import { mergeSides } from '../../../../src/features/rules/machine/merge-state.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { head } from '../state/local-rule.ts';
import { createMachine, toEvent } from './machine-fixture.ts';

type Events = readonly (readonly [atMs: number, value: unknown])[];

function merge(
  fields: string,
  whole: Events,
  other: Events,
  isPartial = true,
): { state: KeyState; hasDropped: boolean } {
  const { machine } = createMachine(`${head}to: /out\n${fields}`);
  const [first, second] = [whole, other].map((events) => {
    const state = new KeyState('k');
    for (const [atMs, value] of events) machine.take(state, toEvent(value), atMs);
    return state;
  });
  const sides = [
    { state: first ?? assert.fail(), isPartial: false },
    { state: second ?? assert.fail(), isPartial },
  ];
  return mergeSides(machine.plan, sides) ?? assert.fail();
}

describe('the merge of a key after a partition', () => {
  const twoEvents: Events = [
    [1, 1],
    [2, 1],
  ];

  it('prefers the complete side to a partial one with a newer event, and reports the dropped state', () => {
    const { state, hasDropped } = merge('window: 1h', twoEvents, [[3, 1]]);
    assert.deepEqual([state.windows[0]?.count, hasDropped], [2, true]);
  });

  it('keeps the newer of two complete sides', () => {
    const { state, hasDropped } = merge('window: 1h', twoEvents, [[3, 1]], false);
    assert.deepEqual([state.windows[0]?.count, hasDropped], [1, true]);
  });

  it('reports no loss for a side that a later event has superseded', () => {
    const { state, hasDropped } = merge('select: previous', [[5, 'new']], [[3, 'old']]);
    assert.deepEqual([state.previous, hasDropped], ['new', false]);
  });

  it('measures silence from the last event that any side has received', () => {
    const { state, hasDropped } = merge('alarm: { silent: 1h }', [[1, 1]], [[3, 1]]);
    assert.deepEqual([state.heardMs, hasDropped], [3, false]);
  });

  for (const [what, usedMs, expected] of [
    ['keeps a silent alarm if both sides have the same last event, by clocks that differ slightly', 1001, 'active'],
    ['ends a silent alarm if the other side has seen the device since', 3000, 'ended'],
  ] as const) {
    it(what, () => {
      const { machine } = createMachine(`${head}to: /out\nalarm: { silent: 5s }`);
      const [raised, waiting] = [new KeyState('k'), new KeyState('k')];
      machine.take(raised, toEvent(1), 1000);
      machine.advance(raised, 6000);
      machine.take(waiting, toEvent(1), usedMs);
      const sides = [raised, waiting].map((state) => ({ state, isPartial: false }));
      const { alarm, ended } = mergeSides(machine.plan, sides)?.state ?? assert.fail();
      const ids = { active: alarm?.id, ended: ended?.[0]?.id };
      assert.deepEqual(ids, { active: undefined, ended: undefined, [expected]: 'r/k/6000' });
    });
  }

  it('keeps the alarm of the complete side, unless the partial side has seen its condition end', () => {
    const both = merge('alarm: { raise: value }', [[1, true]], [[3, true]]).state;
    assert.deepEqual([both.alarm?.id, both.alarm?.active, both.ended?.[0]?.id], ['r/k/1', true, 'r/k/3']);
    const over = merge(
      'alarm: { raise: value }',
      [[1, true]],
      [
        [3, true],
        [4, false],
      ],
    ).state;
    assert.deepEqual([over.alarm?.active, over.ended?.[0]?.id], [false, 'r/k/1']);
  });
});

/** A side of a partition: its events, and the time up to which its timers have fired. */
interface Side {
  readonly events?: Events;
  readonly untilMs?: number;
  readonly isPartial?: boolean;
  /** True for a node of 0.3.0, which writes its records without the superseded changes. */
  readonly isOld?: boolean;
}

/**
 * Lets each side continue from the events in `shared`, and merges their records at `mergeMs`. Returns the active alarm
 * after the merge, and the changes that are announced from then on, if no further event comes.
 */
function heal(alarm: string, shared: Events, sides: readonly Side[], mergeMs: number) {
  const codec = createMsgpackCodec({ codeGeneration: false });
  const { machine, outputs } = createMachine(`${head}to: /out\nalarm: ${alarm}`);
  const stored = sides.map(({ events = [], untilMs = 0, isPartial = false, isOld = false }) => {
    const [state, writer] = [new KeyState('k'), new ByteWriter()];
    for (const [atMs, value] of isPartial ? events : [...shared, ...events]) machine.take(state, toEvent(value), atMs);
    machine.advance(state, untilMs);
    if (isOld) state.superseded = undefined;
    writeKeyRecord(writer, { shape: 1, clock: 1 }, state, codec);
    return { state: readKeyRecord('k', writer.view(), codec), isPartial };
  });
  const { state } = mergeSides(machine.plan, stored) ?? assert.fail();
  const active = state.alarm?.active === true ? state.alarm.id : undefined;
  outputs.length = 0;
  machine.advance(state, mergeMs);
  machine.advance(state, mergeMs + 60_000);
  return { active, changes: (outputs as Alarm[]).map(({ id, change, atMs }) => `${id} ${change} at ${atMs}`) };
}

function hits(...times: number[]): Events {
  return times.map((atMs) => [atMs, true]);
}

/** Events that are alternately false and true, one per millisecond. */
function flaps(fromMs: number, count: number): Events {
  return Array.from({ length: count }, (_, index) => [fromMs + index, index % 2 === 1]);
}

describe('an alarm with times after a merge', () => {
  const alarm = '{ raise: value, times: 2, within: 100ms }';

  it("clears after the winner's last hit if it comes from the other side", () => {
    const { changes } = heal(alarm, [], [{ events: hits(50) }, { events: hits(10, 20) }], 60);
    assert.deepEqual(changes, ['r/k/20 cleared at 150']);
  });

  it("clears after the other side's last hit if the winner's is older", () => {
    const { changes } = heal(alarm, [], [{ events: [...hits(5), [50, false]] }, { events: hits(10, 20) }], 60);
    assert.deepEqual(changes, ['r/k/20 cleared at 120']);
  });

  it('clears after the last hit of the losing side if both sides have it', () => {
    const { changes } = heal(alarm, hits(10, 20), [{ events: [[50, false]] }, { events: hits(40) }], 60);
    assert.deepEqual(changes, ['r/k/20 cleared at 140']);
  });

  it('clears after the last hit of a partial side', () => {
    const { changes } = heal(alarm, hits(10, 20), [{}, { events: hits(50), isPartial: true }], 60);
    assert.deepEqual(changes, ['r/k/20 cleared at 150']);
  });
});

describe('an alarm that only one side has changed', () => {
  const alarm = '{ raise: value }';
  const stale = { events: hits(2) };

  for (const [what, count, active] of [
    ['cleared it', 1, undefined],
    ['raised the next one', 2, 'r/k/11'],
    ['cleared the next one too', 3, undefined],
    ['raised eight more', 16, 'r/k/25'],
  ] as const) {
    it(`is not announced again if the winner has ${what}`, () => {
      assert.deepEqual(heal(alarm, hits(1), [stale, { events: flaps(10, count) }], 60), { active, changes: [] });
    });

    it(`is not announced again if the losing side has ${what}`, () => {
      const sides = [{ events: hits(50) }, { events: flaps(10, count) }];
      assert.deepEqual(heal(alarm, hits(1), sides, 60), { active, changes: [] });
    });
  }

  it('keeps the severity that was announced last', () => {
    const graded = '{ raise: value > 0, severity: { major: value > 1 } }';
    const { machine } = createMachine(`${head}to: /out\nalarm: ${graded}`);
    const sides = [1, 2].map((value) => {
      const state = new KeyState('k');
      machine.take(state, toEvent(1), 1);
      machine.take(state, toEvent(value), 10 - value);
      return { state, isPartial: false };
    });
    assert.equal(mergeSides(machine.plan, sides)?.state.alarm?.severity, 'major');
  });

  it("clears after the winner's wait for clearFor", () => {
    const sides = [{ events: [[50, false]] as const }, { events: [[10, false], ...hits(40)] as const }];
    assert.deepEqual(heal('{ raise: value, clearFor: 20ms }', hits(1), sides, 60).changes, ['r/k/40 cleared at 70']);
  });

  it('is not revived by a third side', () => {
    const sides = [{ events: [[50, false]] as const }, { events: [...hits(10), [20, false]] as const }];
    assert.deepEqual(heal(alarm, [], [...sides, { events: hits(10) }], 60), { active: undefined, changes: [] });
  });

  for (const [what, side, active] of [
    ['a node of 0.3.0 has written the winner', { events: flaps(10, 2), isOld: true }, 'r/k/11'],
    ['the winner has had too many changes to remember it', { events: flaps(10, 18) }, 'r/k/27'],
  ] as const) {
    it(`is announced as cleared again if ${what}`, () => {
      const { changes } = heal(alarm, hits(1), [stale, side], 60);
      assert.deepEqual(changes, ['r/k/1 cleared at 60', `${active} repeated at 60`]);
    });
  }
});

describe('an alarm that both sides have changed', () => {
  it('is announced as cleared again if the other side has repeated it', () => {
    const sides = [{ events: flaps(10, 1) }, { untilMs: 60_001 }];
    const { changes } = heal('{ raise: value, repeat: 1m }', hits(1), sides, 70_000);
    assert.deepEqual(changes, ['r/k/1 cleared at 70000']);
  });
});
