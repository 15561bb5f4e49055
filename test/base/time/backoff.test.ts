import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { SeededRandom } from '../../../src/base/random.ts';
import { retryDelayMs } from '../../../src/base/time/backoff.ts';

describe('backoff', () => {
  const backoff = { backoffMs: 100, backoffMaxMs: 1000 };

  it('doubles exactly up to its maximum without jitter', () => {
    const pauses = [0, 1, 2, 3, 4, 5, Infinity].map((earlier) => retryDelayMs(backoff, earlier));
    assert.deepEqual(pauses, [100, 200, 400, 800, 1000, 1000, 1000]);
  });

  it('keeps a delay of 0 after any number of attempts', () => {
    assert.equal(retryDelayMs({ backoffMs: 0, backoffMaxMs: 1000 }, 2000), 0);
  });

  it('is shortened by at most half with jitter, and never exceeds its maximum', async () => {
    const settings = fc.record({ backoffMs: fc.nat(1e6), backoffMaxMs: fc.nat(1e9) });
    await fc.assert(
      fc.property(settings, fc.nat(5000), fc.nat(), (given, earlier, seed) => {
        const fullMs = retryDelayMs(given, earlier);
        const pauseMs = retryDelayMs(given, earlier, new SeededRandom(seed));
        assert.ok(fullMs / 2 <= pauseMs && pauseMs <= fullMs && fullMs <= given.backoffMaxMs);
      }),
      { seed: 1, numRuns: 500 },
    );
  });

  it('spreads out simultaneous retries, even at its maximum', () => {
    const random = new SeededRandom(1);
    const steps = Array.from({ length: 200 }, () => Math.floor(retryDelayMs(backoff, 10, random) / 100));
    assert.deepEqual(new Set(steps), new Set([5, 6, 7, 8, 9]));
  });
});
