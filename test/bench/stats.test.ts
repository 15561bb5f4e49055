import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { compareRounds, isBeyondNoise, median, splitNoise, spread, tidyNumber } from '../../bench/harness/stats.ts';
import { drawUnit, SeededRandom } from '../../src/base/random.ts';

describe('bench statistics', () => {
  it('takes the middle value, or the mean of the two middle ones', () => {
    assert.equal(median([3, 1, 2]), 2);
    assert.equal(median([4, 1, 2, 3]), 2.5);
    assert.ok(Number.isNaN(median([])));
  });

  it('has as many values below the median as above it', async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer(), { minLength: 1 }), (values) => {
        const middle = median(values);
        const below = values.filter((value) => value < middle).length;
        const above = values.filter((value) => value > middle).length;
        return Math.max(below, above) <= values.length / 2;
      }),
    );
  });

  it('returns a spread of zero when all rounds agree', () => {
    assert.equal(spread([5, 5, 5]), 0);
    assert.equal(spread([8, 10, 12]), 0.4);
    assert.equal(spread([0, 0]), 0);
  });

  it('rounds small figures to three digits and large ones to integers', () => {
    assert.equal(tidyNumber(0.123456), 0.123);
    assert.equal(tidyNumber(123.456), 123);
    assert.equal(tidyNumber(1_234_567.8), 1_234_568);
  });
});

describe('ratios within rounds', () => {
  const seeds = Array.from({ length: 400 }, (_, seed) => seed);
  const noise = { drift: 0.2, starts: 0.02, turns: 0.05 };
  const shareFound = (factor: number, given = noise): number =>
    seeds.filter((seed) => isBeyondNoise(compareRounds(...drawRates(seed, factor, given)))).length / seeds.length;

  it('match a manually calculated median and interval', () => {
    // The logarithms are 0, ln 2 and 2 ln 2, so the margin is 4.303 * ln 2 / sqrt(3).
    assert.deepEqual(compareRounds([[3], [10], [28]], [[3], [5], [7]]), { median: 2, low: 0.357, high: 11.2 });
  });

  it('have no interval and no verdict from one batch', () => {
    const estimate = compareRounds([[2, 4, 60]], [[1, 2, 3]]);
    assert.deepEqual(estimate, { median: 2 });
    assert.equal(isBeyondNoise(estimate), false);
  });

  it('detect a 10 % difference although the rates spread by more than half', () => {
    assert.ok(spread(drawRates(1, 1.1, noise)[0].flat()) > 0.58);
    assert.ok(shareFound(1.1) > 0.9);
  });

  it('rarely find a difference between equal systems, even with high variance between starts', () => {
    for (const starts of [0, 0.02, 0.2]) assert.ok(shareFound(1, { ...noise, starts }) < 0.1, String(starts));
  });

  it('split the noise into drift, starts and turns', () => {
    const given = { drift: 0.2, starts: 0.1, turns: 0.05 };
    const found = splitNoise(...drawRates(1, 1, given, 1000));
    for (const name of ['drift', 'starts', 'turns'] as const) {
      assert.ok(Math.abs(found[name] / given[name] - 1) < 0.1, name);
    }
  });
});

/** The rates of two systems in batches of ten rounds. The first is faster by `factor`. */
function drawRates(
  seed: number,
  factor: number,
  noise: ReturnType<typeof splitNoise>,
  batches = 5,
): [number[][], number[][]] {
  const random = new SeededRandom(seed);
  // The sum of twelve uniform numbers is nearly normal, with a variance of 1.
  const draw = (deviation: number): number =>
    Math.exp(deviation * Array.from({ length: 12 }, () => drawUnit(random) - 0.5).reduce((sum, one) => sum + one));
  const machine = Array.from({ length: batches }, () => Array.from({ length: 10 }, () => draw(noise.drift)));
  const drawSystem = (rate: number): number[][] =>
    machine.map((speeds) => {
      const start = draw(noise.starts);
      return speeds.map((speed) => rate * start * speed * draw(noise.turns));
    });
  return [drawSystem(factor), drawSystem(1)];
}
