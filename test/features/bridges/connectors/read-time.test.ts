import assert from 'node:assert/strict';
import { readTime } from '../../../../src/features/bridges/connectors/read-time.ts';

describe('the timestamp of a value for a database', () => {
  const secondMs = Date.parse('2026-05-03T22:30:00Z');

  it('keeps its full precision in every format', () => {
    const forms: readonly (readonly [ns: number, ...values: unknown[]])[] = [
      [0, 1_777_847_400, '1777847400', secondMs, String(secondMs), new Date(secondMs), '2026-05-03 22:30'],
      [
        0,
        20_260_503_223_000,
        '20260503223000',
        '20260504T073000+0900',
        '2026-05-04 07:30:00+09',
        '2026-05-03 19:00:00-03:30',
      ],
      [123_000_000, 1_777_847_400.123, '20260503223000123', 20_260_503_223_000_123n, '2026-05-03 22:30:00,123 UTC'],
      [
        123_100_000,
        1_777_847_400.1231,
        '1777847400.1231',
        secondMs + 123.1,
        1_777_847_400_123_100,
        1.777_847_400_123_1e18,
      ],
      [123_456_789, 1_777_847_400_123_456_789n, '1777847400123456789', '2026-05-03T22:30:00.1234567891z'],
    ];
    for (const [expected, ...values] of forms) {
      for (const value of values) {
        const { ms, ns } = readTime(value);
        assert.equal((ms - secondMs) * 1e6 + ns, expected, String(value));
      }
    }
  });

  it('can be a date without a time, or before 1970', () => {
    assert.deepEqual(
      ['1960-01-02', -5000, 2e11].map((value) => readTime(value).ms),
      [Date.parse('1960-01-02'), -5000, 2e11],
    );
  });

  it('is refused if it is invalid or ambiguous', () => {
    const wrong = [
      4711,
      '4711',
      '202605040730',
      20_260_230_073_000,
      '2026-02-30 07:30+09',
      '2026-05-04T07:30+25',
      '',
      Number.NaN,
      Infinity,
      {},
    ];
    for (const value of wrong) assert.throws(() => readTime(value), /is not a time/);
  });
});
