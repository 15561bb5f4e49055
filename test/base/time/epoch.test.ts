import { deepEqual, equal } from 'node:assert/strict';
import * as fc from 'fast-check';
import { findEpochMs, findIsoTimeMs } from '../../../src/base/time/epoch.ts';

describe('external timestamps', () => {
  it('parse to the same time in every unit, and with a fraction of any length', async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 1e12, max: 4e12 }), (timeMs) => {
        const counts = [timeMs / 1000, timeMs, timeMs * 1000, Number(`${timeMs}000000`)];
        deepEqual(counts.map(findEpochMs), [timeMs, timeMs, timeMs, timeMs]);
        equal(findIsoTimeMs(new Date(timeMs).toISOString().replace('Z', '999999+00:00')), timeMs);
      }),
      { seed: 1 },
    );
  });

  it('are undefined if the clock was not set or the date does not exist', () => {
    for (const count of [0, -1, 86_400, 946_684_800, 946_684_800_000, 1e21, Number.NaN]) {
      equal(findEpochMs(count), undefined);
    }
    equal(findIsoTimeMs('2026-02-30T00:00Z'), undefined);
  });
});
