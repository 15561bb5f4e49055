import * as fc from 'fast-check';
import { drawUnit, type Random } from '../../../../src/base/random.ts';
import type { HistoryValue } from '../../../../src/features/history/api.ts';
import { type Column, ColumnsBuilder } from '../../../../src/features/history/blocks/columns.ts';

/** Texts with halves of surrogate pairs and zeros. */
export const anyText: fc.Arbitrary<string> = fc.string({
  unit: fc.constantFrom('a', '0', '.', 'é', '\0', '\ud83d', '\ude00'),
  maxLength: 6,
});

const decimals = fc
  .tuple(fc.integer({ min: -99_999, max: 99_999 }), fc.nat(4))
  .map(([digits, places]) => digits / 10 ** places);
const longs = fc.oneof(
  fc.bigInt(),
  fc.nat(1000).map((step) => 2n ** 63n + BigInt(step)),
);
const edges = fc.constantFrom(
  0,
  -0,
  2 ** 49,
  -(2 ** 49),
  2 ** 49 + 1,
  2 ** 31,
  2 ** 32,
  0.1 + 0.2,
  Infinity,
  Number.NaN,
);
const sorts: fc.Arbitrary<HistoryValue>[] = [
  decimals,
  fc.double(),
  fc.float(),
  decimals.map(Math.fround),
  fc.maxSafeInteger(),
  edges,
  longs,
  fc.boolean(),
  anyText,
];

/** Lists of one sort, of two, and of all. */
export const anyValues: fc.Arbitrary<HistoryValue[]> = fc
  .oneof(fc.subarray(sorts, { minLength: 1, maxLength: 2 }), fc.constant(sorts))
  .chain((chosen) => fc.array(fc.oneof(...chosen), { maxLength: 50, size: 'max' }));

/** Columns with some common times. */
export const anyColumns: fc.Arbitrary<Column[]> = fc
  .tuple(
    fc.constantFrom(0, -7_200_000, 1_790_000_000_000, 8e15),
    fc.constantFrom(1, 1000, 240_001),
    fc.array(fc.tuple(fc.oneof(anyText, fc.constant('__proto__')), anyValues, fc.nat(3)), { maxLength: 4 }),
  )
  .map(([startMs, stepMs, columns]) => {
    const builder = new ColumnsBuilder();
    for (const [property, values, gaps] of columns) {
      for (const [at, value] of values.entries()) {
        builder.add(startMs + stepMs * (at + gaps * (at >> 1)), { [property]: value });
      }
    }
    return builder.build();
  });

/** A day of a sensor that reports three noisy readings each 4 minutes, up to a second late. */
export function createSensorDay(random: Random): Column[] {
  const builder = new ColumnsBuilder();
  const noise = (size: number): number => (drawUnit(random) + drawUnit(random) - 1) * size;
  for (let at = 0; at < 360; at += 1) {
    const wave = Math.sin((at / 180) * Math.PI);
    builder.add(1_790_035_200_000 + at * 240_000 + random.below(1000), {
      temperature: Math.round(2100 + 400 * wave + noise(30)) / 100,
      humidity: Math.round(550 - 100 * wave + noise(15)) / 10,
      voltage: Math.round(23_000 + noise(200)) / 100,
    });
  }
  return builder.build();
}
