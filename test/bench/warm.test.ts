import assert from 'node:assert/strict';
import { isWarm } from '../../bench/harness/warm.ts';

describe('a warm-up', () => {
  it('ends as soon as a fast contender has done enough operations', () => {
    assert.equal(
      slicesOf(() => 500_000),
      1,
    );
    assert.equal(
      slicesOf(() => 150_000),
      3,
    );
  });

  it('continues while a slow contender speeds up, and ends two slices after it levels off', () => {
    assert.equal(
      slicesOf((slice) => Math.min(slice, 6) * 3000),
      8,
    );
    assert.equal(
      slicesOf(() => 10),
      4,
    );
  });

  it('treats a single slow slice as noise', () => {
    const slices = [5000, 8000, 7000, 12_000, 12_100, 12_000];
    assert.equal(
      slicesOf((slice) => slices[slice - 1] ?? 0),
      6,
    );
  });

  it('is long enough for 30,000 operations a second, and always ends', () => {
    // Slices of 0.7 s, as with a budget, each a little faster than the one before.
    const count = slicesOf((slice) => 15_000 * 1.06 ** slice);
    assert.ok(count > 10 && count < 20, count.toString());
    assert.equal(
      slicesOf((slice) => 1.1 ** slice),
      20,
    );
  });
});

/** Returns how many slices run, given the operations of each slice. The first slice is number 1. */
function slicesOf(opsOf: (slice: number) => number): number {
  const slices: number[] = [];
  while (!isWarm(slices)) slices.push(opsOf(slices.length + 1));
  return slices.length;
}
