import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import { aggregateKinds } from '../../../../src/features/rules/machine/aggregates.ts';
import { readKeyRecord, writeKeyRecord } from '../../../../src/features/rules/machine/key-record.ts';
import { KeyState } from '../../../../src/features/rules/machine/key-state.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { head } from '../state/local-rule.ts';
import { createMachine, toEvent } from './machine-fixture.ts';

const codec = createMsgpackCodec({ codeGeneration: false });
const startMs = Date.parse('2026-01-05T10:00:00Z');
const lateMs = 30_000;
const out = `${head}to: /out\n`;
const timed = `${out}time: value.timeMs\n`;

interface Reading {
  readonly timeMs: number;
  readonly delayMs: number;
  readonly n: number | null;
}

/** Gives the readings to a key in the order of their arrival. The key is a record between any two of them. */
function play({ machine, outputs }: ReturnType<typeof createMachine>, readings: readonly Reading[]): unknown[] {
  let state = new KeyState('k');
  const arrivals = readings.toSorted((left, right) => left.timeMs + left.delayMs - right.timeMs - right.delayMs);
  for (const { timeMs, delayMs, n } of arrivals) {
    const outcome = machine.take(state, toEvent({ timeMs: startMs + timeMs, n }), startMs + timeMs + delayMs);
    assert.notEqual(outcome, 'late');
    const writer = new ByteWriter();
    writeKeyRecord(writer, { shape: 0, clock: 0 }, state, codec);
    state = readKeyRecord('k', writer.view(), codec);
  }
  machine.advance(state, startMs + 86_400_000);
  return outputs.splice(0);
}

describe('events that arrive out of order within late', () => {
  const aggregates = aggregateKinds.map((kind) => `${kind}: { ${kind}: value.n }`).join();
  const readings = fc.uniqueArray(
    fc.record({
      // Whole seconds meet the ends of windows.
      timeMs: fc.nat(150).map((seconds) => seconds * 1000),
      delayMs: fc.nat(lateMs / 1000).map((seconds) => seconds * 1000),
      n: fc.option(fc.nat(300).map((tenths) => tenths / 10)),
    }),
    { selector: ({ timeMs }) => timeMs, maxLength: 20, size: 'max' },
  );
  const windows = [
    '1m',
    '{ size: 1m, every: 20s }',
    '{ count: 3 }',
    '{ idle: 10s }',
    '{ count: 4, idle: 15s, max: 25s }',
  ];
  const all = `select: [${aggregateKinds.join()}, windowStartMs, windowEndMs, value.n]`;

  for (const window of windows) {
    for (const where of ['value.n != 0', 'previous == null || previous.n != value.n && elapsedMs > 1000']) {
      it(`give the same aggregates as in order: ${window}, ${where}`, async () => {
        const fields = `where: ${where}\nwindow: ${window}\naggregate: { ${aggregates} }\n${all}`;
        // Without `late` no event is held, so this result does not come from the code under test.
        const [atOnce, held] = [
          createMachine(`${timed}late: 0s\n${fields}`),
          createMachine(`${timed}late: 30s\n${fields}`),
        ];
        const property = fc.property(readings, (given) => {
          const inOrder = given.map(({ timeMs, n }) => ({ timeMs, n, delayMs: 0 }));
          assert.deepEqual(play(held, given), play(atOnce, inOrder));
        });
        await fc.assert(property, {
          seed: Number(process.env['FUZZ_SEED'] ?? 1),
          numRuns: Number(process.env['FUZZ_RUNS'] ?? 40),
        });
      });
    }
  }

  const meter = `${timed}late: 30s\nwindow: 5m\naggregate: { a: { delta: value.n }, b: { first: value.n }, c: { last: value.n } }\nselect: [a, b, c]`;
  const passing = [0, 1, 2, 3].map((index) => ({
    timeMs: index * 10_000,
    delayMs: index % 2 === 0 ? 11_000 : 0,
    n: 25_000 + index,
  }));

  it('give the correct consumption of a meter', () =>
    assert.deepEqual(play(createMachine(meter), passing), [[3, 25_000, 25_003]]));

  it('are shown in their window while buffered, and are buffered only up to a limit', () => {
    const { machine } = createMachine(`${timed}late: 1h\nwindow: 1d`);
    const state = new KeyState('k');
    for (let index = 0; index < 1100; index += 1) machine.take(state, toEvent({ timeMs: startMs + index }), startMs);
    const shown = machine.describe(state, startMs).windows[0]?.['count'];
    assert.deepEqual([shown, state.held?.length, state.windows[0]?.count], [1100, 1000, 100]);
  });
});

describe('delta', () => {
  const cases = [
    ['noise', [25_000.5, 25_000.25, 25_001], 0.5],
    ['a 0 that returns to the old total', [25_000, 0, 25_001], 1],
    ['several readings without a value', [25_000, 0, -1, 0, 25_002], 2],
    ['a 0 at the end of a window', [25_000, 25_001, 0], 1],
    ['a restart that shows 0', [25_000, 25_001, 0, 2, 3], 4],
    ['a restart that does not show 0', [25_000, 2, 3], 3],
    ['a new meter', [0, 0, 5], 5],
    ['one reading that is far too low', [25_000, 25_001, 12, 25_003], 3],
    ['one reading that is a fifth too low', [25_000, 25_001, 20_000, 25_003], 3],
    ['wrong readings again and again', [25_000, 25_001, 12, 0, 25_002, 12, 12, 25_003], 3],
    ['a wrong reading of a meter that stands still', [25_000, 25_000, 12, 25_000], 0],
    ['a counter that starts again after every second reading', [5, 10, 5, 10, 5, 10], 25],
    ['a counter that climbs to its old total', [99, 100, 1, 2, 100], 101],
    ['two different readings that are far too low', [50_000, 12, 13, 50_003], 3],
    ['a second reading that is far too low', [50_000, 12, 50_003], 3],
    ['two low readings after an increase', [50_000, 50_001, 12, 13, 50_003], 3],
    ['one reading that is far too high', [50_000, 50_001, 65_535, 50_002, 50_003], 3],
    ['one reading that is a little too high', [50_000, 50_001, 52_000, 50_001, 50_003], 3],
    ['a second reading that is far too high', [50_000, 65_535, 65_535, 50_002], 2],
    ['a spike of a young meter', [11, 12, 13, 999, 15, 16], 5],
    ['a spike of a meter near 0', [1, 2, 3, 999, 5, 6], 5],
    ['a spike during a large use', [100, 101, 999, 112, 113], 13],
    ['a large use, and then noise', [50_000, 50_001, 51_000, 50_999, 51_001], 1001],
    ['a large use, and then a restart', [1, 2, 100, 2, 3], 102],
    ['a meter that has no reading at first', [0, 0, 50_000, 50_000, 50_003], 3],
    ['a new meter whose use falls', [0, 500, 501], 501],
  ] as const;
  for (const [name, values, use] of cases) {
    it(`counts ${use} for ${name}`, () => {
      const rule = createMachine(`${out}window: 1h\naggregate: { use: { delta: value.n } }\nselect: use`);
      assert.deepEqual(
        play(
          rule,
          values.map((n, timeMs) => ({ timeMs, delayMs: 0, n })),
        ),
        [use],
      );
    });
  }

  it('subtracts nothing from the next window for a wrong reading that was already reported', () => {
    const rule = createMachine(`${out}window: 1m\naggregate: { use: { delta: value.n } }\nselect: use`);
    const readings = [25_000, 25_001, 12, 25_003].map((n, index) => ({ timeMs: index * 20_000, delayMs: 0, n }));
    assert.deepEqual(play(rule, readings), [13, 2]);
  });
});
