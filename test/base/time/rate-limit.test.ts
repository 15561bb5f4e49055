import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { KeyLimit, RateLimit, WindowLimit } from '../../../src/base/time/rate-limit.ts';

describe('a rate limit', () => {
  it('allows its burst immediately, then its rate, and accumulates no more than its burst', () => {
    const limit = new RateLimit(10, 3);
    const passed = (nowMs: number): number => Array.from({ length: 9 }).filter(() => limit.take(nowMs)).length;
    assert.deepEqual([0, 99, 101, 60_000].map(passed), [3, 0, 1, 3]);
    assert.equal(limit.waitMs(60_000, 1), 100);
  });

  it('admits a large amount in full, and reports how long the next one must wait', () => {
    const limit = new RateLimit(1000, 0);
    assert.equal(limit.waitMs(0), 0);
    limit.spend(2500, 0);
    assert.deepEqual([limit.waitMs(0), limit.waitMs(2000), limit.waitMs(2500)], [2500, 500, 0]);
  });

  it('limits nothing with an infinite rate', () => {
    const limit = new RateLimit(Infinity);
    for (const nowMs of [5, 5, 6]) {
      limit.spend(1e12, nowMs);
      assert.deepEqual([limit.take(nowMs), limit.waitMs(nowMs)], [true, 0]);
    }
  });

  it('never exceeds burst plus rate in any interval', async () => {
    const gaps = fc.array(fc.nat(50), { maxLength: 150, size: 'max' });
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 100 }), fc.integer({ min: 1, max: 10 }), gaps, (rate, burst, gapsMs) => {
        const limit = new RateLimit(rate, burst);
        let nowMs = 0;
        const passed = gapsMs.map((gapMs) => (nowMs += gapMs)).filter((atMs) => limit.take(atMs));
        assert.ok(passed.length >= Math.min(burst, gapsMs.length));
        for (const [from, fromMs] of passed.entries()) {
          const fits = (toMs: number, index: number): boolean => index + 1 <= burst + ((toMs - fromMs) * rate) / 1000;
          assert.ok(passed.slice(from).every(fits));
        }
      }),
      { seed: 1 },
    );
  });
});

describe('a fixed-window limit', () => {
  it('allows its count, and resets when the window ends', () => {
    const limit = new WindowLimit(2, 1000);
    const taken = [500, 600, 700, 1499, 1500, 1500, 1500].map((nowMs) => limit.take(nowMs));
    assert.deepEqual(taken, [true, true, false, false, true, true, false]);
    assert.deepEqual([limit.hasCapacity(2499), limit.hasCapacity(2500)], [false, true]);
  });
});

describe('a per-key limit', () => {
  it('allows a key once per period, unless it was evicted', () => {
    const limit = new KeyLimit(100, 2);
    assert.deepEqual([limit.take('a', 0), limit.take('b', 0), limit.take('a', 99)], [true, true, false]);
    assert.deepEqual([limit.take('a', 100), limit.take('c', 100), limit.take('a', 101)], [true, true, false]);
    assert.deepEqual([limit.take('d', 101), limit.take('a', 102)], [true, true]);
  });
});
