import assert from 'node:assert/strict';
import { longestWaitMs, recoveryMs, slowdown, type Write } from './waits.ts';

const confirmed = (fromMs: number, untilMs: number): Write => ({ fromMs, untilMs, isConfirmed: true });
const failed = (fromMs: number, untilMs: number): Write => ({ fromMs, untilMs, isConfirmed: false });

describe('the timings of the fault tests', () => {
  const writes = [
    confirmed(0, 5000),
    failed(6000, 6010),
    failed(7000, 7010),
    confirmed(8000, 8010),
    confirmed(9000, 9010),
  ];

  it('count quick refusals as one wait, and nothing from before the fault', () => {
    assert.equal(longestWaitMs(writes, 5500), 2010);
    assert.equal(longestWaitMs(writes, 1000), 4000);
  });

  it('compare the median write latency during a fault with that before it', () => {
    const slowed = [
      confirmed(0, 10),
      confirmed(100, 130),
      confirmed(200, 230),
      confirmed(300, 900),
      confirmed(900, 901),
    ];
    assert.deepEqual([slowdown(slowed, 50, 800), slowdown(slowed, 0, 800)], [3, undefined]);
  });

  it('end a recovery with the success after the last failure', () => {
    assert.equal(recoveryMs(writes, 4000), 4010);
    assert.equal(recoveryMs(writes, 8500), 510);
  });

  it('end a recovery with a later write that was delayed', () => {
    assert.equal(recoveryMs([...writes, confirmed(10_000, 13_000), confirmed(13_100, 13_110)], 8500), 4500);
  });
});
