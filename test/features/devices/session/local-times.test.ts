import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { LocalTimes } from '../../../../src/features/devices/session/local-times.ts';

const minuteMs = 60_000;
/** The clocks go back at the time 0. */
const offsetAt = (timeMs: number): number => (timeMs < 0 ? 120 : 60) * minuteMs;

function assertKept(minutes: readonly number[], arrivalOf: (minute: number) => number): void {
  const times = new LocalTimes();
  const take = (minute: number): number =>
    times.toUtc('p/d', minute * minuteMs + offsetAt(minute), offsetAt, arrivalOf(minute) * minuteMs) / minuteMs;
  assert.deepEqual(minutes.map(take), minutes);
}

describe('local times in the night when the clocks go back', () => {
  it('are resolved correctly at any interval up to an hour: live, in batches, and as a backlog in either order', async () => {
    const check = fc.property(fc.integer({ min: 1, max: 60 }), fc.nat(59), (step, phase) => {
      const minutes = Array.from({ length: Math.ceil(420 / step) }, (_, index) => phase - 200 + index * step);
      assertKept(minutes, (minute) => minute);
      assertKept(minutes, (minute) => Math.ceil(minute / 30) * 30);
      assertKept(minutes, () => 1000);
      assertKept(minutes.toReversed(), () => 1000);
    });
    await fc.assert(check);
  });

  it('need no earlier reading if they are live', () => {
    for (const minute of [-20, 40]) assertKept([minute], () => minute + 1);
  });

  it('stay in their hour if a reading is sent twice', () => {
    assertKept([-45, -30, -30, -15, 0, 15, 15, 30], () => 1000);
  });
});
