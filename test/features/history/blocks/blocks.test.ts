import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { SeededRandom } from '../../../../src/base/random.ts';
import type { HistoryEntry, HistoryValue } from '../../../../src/features/history/api.ts';
import { endBlock } from '../../../../src/features/history/blocks/block-frame.ts';
import {
  type Column,
  ColumnsBuilder,
  columnsToPoints,
  selectColumns,
  sliceColumns,
} from '../../../../src/features/history/blocks/columns.ts';
import { decodeEntries, encodeEntries } from '../../../../src/features/history/blocks/entry-block.ts';
import {
  completeHoursToColumns,
  decodeHours as decodeSomeHours,
  encodeCompleteHours,
} from '../../../../src/features/history/blocks/hour-block.ts';
import { must } from '../../../../src/base/assert.ts';
import { decodeHours, encodeHours, mergeHours, shortenHours } from './whole-hours.ts';
import {
  decodeReadings,
  encodeReadings,
  mergeReadings,
} from '../../../../src/features/history/blocks/reading-block.ts';
import { readValues, writeValues } from '../../../../src/features/history/blocks/value-list.ts';
import { fuzzRuns, mutated } from '../../../fuzz-runs.ts';
import { anyColumns, anyText, anyValues, createSensorDay } from './block-samples.ts';

const anyEntries: fc.Arbitrary<HistoryEntry[]> = fc.array(
  fc.record(
    {
      device: anyText,
      timeMs: fc.maxSafeInteger(),
      kind: fc.constantFrom('event', 'command', 'connection', 'alarm'),
      name: anyText,
      value: fc.constantFrom<unknown>(undefined, null, 'text', { by: 'ada', levels: [1.5, 2n ** 60n] }),
    },
    { noNullPrototype: true },
  ),
);

function column(property: string, timesMs: number[], values: HistoryValue[]): Column {
  return { property, timesMs, values };
}

/** Gives changed bytes a right checksum. */
function seal(block: Uint8Array): Uint8Array {
  const writer = new ByteWriter();
  writer.bytes(block.subarray(0, -4));
  return endBlock(writer);
}

function sizeOf(values: HistoryValue[]): number {
  const writer = new ByteWriter();
  writeValues(writer, values);
  return writer.length;
}

function listOf(valueAt: (at: number) => HistoryValue): HistoryValue[] {
  return Array.from({ length: 1000 }, (_, at) => valueAt(at));
}

describe('history: lists of values', () => {
  it('round-trip every value exactly', async () => {
    const check = (values: HistoryValue[]): void => {
      const writer = new ByteWriter();
      writeValues(writer, values);
      const reader = new ByteReader(writer.view());
      assert.deepEqual(readValues(reader, values.length), values);
      assert.deepEqual([reader.ok, reader.remaining], [true, 0]);
    };
    await fc.assert(fc.property(anyValues, check), fuzzRuns(200));
    for (let bits = 0; bits <= 53; bits += 1) {
      for (const low of [0, -(2 ** bits)]) {
        check(Array.from({ length: 19 }, (_, at) => (at % 2 === 0 ? 2 ** bits - 1 : low)));
      }
    }
  });

  it('take few bytes for regular timestamps, switches, states and long counters', () => {
    assert.ok(sizeOf(listOf((at) => 1_790_000_000_001 + at * 240_000)) < 100);
    assert.ok(sizeOf(listOf((at) => at > 500)) < 100);
    assert.ok(sizeOf(listOf((at) => (at % 100 < 50 ? 'running' : 'stopped'))) < 300);
    assert.ok(sizeOf(listOf((at) => 2n ** 63n + BigInt(at * 7))) < 300);
  });

  it('stay small for decimals that arrived as 32-bit floats', () => {
    assert.ok(sizeOf(listOf((at) => Math.fround((200 + (at % 7)) / 10))) < 700);
  });

  it('stay small if a few numbers have many decimals', () => {
    assert.ok(sizeOf(listOf((at) => (at % 100 === 0 ? Math.PI : (200 + (at % 7)) / 10))) < 1000);
  });
});

describe('history: columns', () => {
  it('sort late reports, and keep the last reading of a property and time', () => {
    const builder = new ColumnsBuilder();
    builder.add(30, { b: 1, a: 'x' });
    const early = builder.build();
    builder.add(10, { b: 2 });
    builder.add(30, { b: true });
    assert.deepEqual(early, [column('a', [30], ['x']), column('b', [30], [1])]);
    assert.deepEqual(builder.build(), [column('a', [30], ['x']), column('b', [10, 30], [2, true])]);
    assert.deepEqual(sliceColumns(builder.build(), 10, 30), [column('b', [10], [2])]);
    assert.equal(builder.readings, 4);
  });

  it('select a path and what is below it', () => {
    const columns = ['motor', 'motor.speed', 'motor\\.x', 'motors'].map((property) => column(property, [1], [1]));
    assert.deepEqual(selectColumns(columns, ['motor']), columns.slice(0, 2));
  });

  it('convert to points that have the same readings', async () => {
    await fc.assert(
      fc.property(anyColumns, (columns) => {
        const points = columnsToPoints('a/b', columns);
        assert.ok(points.every(({ timeMs }, at) => timeMs > (points[at - 1]?.timeMs ?? -Infinity)));
        const builder = new ColumnsBuilder();
        for (const { timeMs, properties } of points) builder.add(timeMs, properties);
        assert.deepEqual(builder.build(), columns);
      }),
      fuzzRuns(30),
    );
  });
});

describe('history: blocks', () => {
  it('return all columns, or the selected ones', async () => {
    await fc.assert(
      fc.property(anyColumns, (columns) => {
        const paths = columns.slice(-1).map(({ property }) => property);
        assert.deepEqual(decodeReadings(encodeReadings(columns)), columns);
        assert.deepEqual(decodeReadings(encodeReadings(columns), paths), selectColumns(columns, paths));
        const hours = decodeHours(encodeHours(columns));
        assert.deepEqual(
          decodeHours(encodeHours(columns), paths),
          hours.filter(({ property }) => property === paths[0]),
        );
      }),
      fuzzRuns(40),
    );
  });

  it('return entries in order', async () => {
    await fc.assert(
      fc.property(anyEntries, (entries) => assert.deepEqual(decodeEntries(encodeEntries(entries)), entries)),
      fuzzRuns(30),
    );
  });

  it('store the reason in place of a value that is not serializable', () => {
    const [entry] = decodeEntries(
      encodeEntries([{ device: '', timeMs: 1, kind: 'event', name: 'x', value: Symbol('x') }]),
    );
    assert.match(JSON.stringify(entry?.value), /notStored.*a symbol is not data/);
  });

  it('merge so that the later block wins', () => {
    const older = encodeReadings([column('a', [1, 3], [1, 3]), column('c', [1], [true])]);
    const newer = encodeReadings([column('a', [2, 3], [2, 'three']), column('b', [9], [9n])]);
    assert.deepEqual(decodeReadings(mergeReadings([older, newer])), [
      column('a', [1, 2, 3], [1, 2, 'three']),
      column('b', [9], [9n]),
      column('c', [1], [true]),
    ]);
  });

  it('merge the hours of late readings, also if they lie between the others', () => {
    const timesMs = [1, 2, 3, 4, 3_600_000, 7_200_000];
    const hoursOf = (some: number[]): Uint8Array =>
      encodeHours([
        column(
          'meter',
          some,
          some.map((timeMs) => timeMs * 2),
        ),
      ]);
    for (const late of [[1], [2], [2, 4], [1, 3, 3_600_000], [4, 7_200_000]]) {
      const merged = mergeHours([hoursOf(timesMs.filter((timeMs) => !late.includes(timeMs))), hoursOf(late)]);
      assert.deepEqual(decodeHours(merged), decodeHours(hoursOf(timesMs)));
    }
  });

  it('take at most 3 bytes for a noisy reading, with its timestamp and its share of the hourly summaries', () => {
    const columns = createSensorDay(new SeededRandom(1));
    const bytes = (encodeReadings(columns).length + encodeHours(columns).length) / 1080;
    assert.ok(bytes <= 3, `${bytes} bytes`);
  });

  it('return the same hourly summaries in the short form, even with only some aggregates', async () => {
    const timesMs = [0, 1, 2, 3_600_000, 7_200_000, 7_200_001, 10_800_000, 10_800_001];
    const values = fc.array(fc.constantFrom<HistoryValue>(0.1, 0.2, 7, 2n ** 60n, true, 'off'), {
      minLength: 8,
      maxLength: 8,
    });
    await fc.assert(
      fc.property(values, (some) => {
        const block = encodeHours([column('a', timesMs, some)]);
        const short = shortenHours(block);
        assert.equal(short[0], 2);
        for (const aggregates of [undefined, ['count'], ['max'], ['mean'], ['last'], ['increase']] as const) {
          const name = aggregates?.[0] === 'mean' ? 'sum' : aggregates?.[0];
          const read = (bytes: Uint8Array): unknown =>
            [...decodeSomeHours(bytes, undefined, aggregates)][0]?.summaries.map((one) => (name ? one[name] : one));
          assert.deepEqual(read(short), read(block));
        }
      }),
      fuzzRuns(60),
    );
  });

  it('take under 10 bytes for the summaries of a slow, high-precision reading, and keep version 1 for a fast one', () => {
    const timesMs = Array.from({ length: 48 }, (_, at) => at * 1_800_000);
    const block = encodeHours([
      column(
        'a',
        timesMs,
        timesMs.map((timeMs) => 20 + Math.sin(timeMs)),
      ),
    ]);
    assert.ok(shortenHours(block).length < 10 * 48 && block.length > 20 * 48);
    assert.equal(shortenHours(encodeHours(createSensorDay(new SeededRandom(1))))[0], 1);
  });

  it('recover every reading from summaries with at most two readings per hour', async () => {
    const values = fc.array(fc.constantFrom<HistoryValue>(0.1, -0, Math.PI, 2n ** 60n, true, 'off'), {
      minLength: 5,
      maxLength: 5,
    });
    await fc.assert(
      fc.property(values, (some) => {
        const columns = [column('a', [0, 3_599_999, 3_600_000, 9_000_000, 9_000_001], some), column('b', [7], [1])];
        const block = must(encodeCompleteHours(columns), 'a complete block');
        assert.deepEqual(completeHoursToColumns(block, undefined), columns);
        assert.deepEqual(decodeHours(block), decodeHours(encodeHours(columns)));
      }),
      fuzzRuns(60),
    );
    assert.equal(encodeCompleteHours([column('a', [0, 1, 3_599_999], [1, 2, 3])]), undefined);
  });

  it('reject a later version, and a block of another kind', () => {
    const block = encodeReadings([]);
    assert.throws(() => decodeHours(block), { code: 'damaged' });
    assert.throws(() => decodeReadings(seal(block.with(0, 3))), { code: 'incompatible' });
  });

  const decoders: [string, fc.Arbitrary<Uint8Array>, (block: Uint8Array) => unknown][] = [
    ['readings', anyColumns.map(encodeReadings), decodeReadings],
    ['hours', anyColumns.map(encodeHours), decodeHours],
    ['short hours', anyColumns.map((columns) => shortenHours(encodeHours(columns))), decodeHours],
    ['entries', anyEntries.map(encodeEntries), decodeEntries],
  ];
  for (const [name, blocks, decode] of decoders) {
    it(`reject ${name} that are truncated or have a corrupt byte`, async () => {
      await fc.assert(
        fc.property(blocks, fc.nat(), fc.integer({ min: 1, max: 255 }), (block, place, bits) => {
          const at = place % block.length;
          assert.throws(() => decode(block.with(at, (block[at] ?? 0) ^ bits)), { code: 'damaged' });
          assert.throws(() => decode(block.subarray(0, at)), { code: 'damaged' });
        }),
        fuzzRuns(15),
      );
    });

    it(`read or reject malformed ${name} that have a valid checksum`, async () => {
      await fc.assert(
        fc.property(mutated(blocks), (block) => {
          try {
            return Array.isArray(decode(seal(block)));
          } catch (error) {
            return error instanceof ClusterError && ['damaged', 'incompatible'].includes(error.code);
          }
        }),
        fuzzRuns(40),
      );
    });
  }
});
