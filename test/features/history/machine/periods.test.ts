import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { listPeriods, listPeriodsInSlices, type PeriodPlan } from '../../../../src/features/history/machine/periods.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

function starts(every: PeriodPlan['every'], zone: string, from: string, to: string): string[] {
  const startsMs = listPeriods({ every, zone, fromMs: Date.parse(`${from}Z`), toMs: Date.parse(`${to}Z`) });
  return startsMs.map((startMs) => new Date(startMs).toISOString().slice(5, 16));
}

describe('history: periods', () => {
  it('align fixed lengths to 1970, also for earlier times', () => {
    assert.deepEqual(listPeriods({ fromMs: -15, toMs: 20, every: 10 }), [-20, -10, 0, 10]);
    assert.deepEqual(listPeriods({ fromMs: 5, toMs: 20, every: undefined }), [5]);
    assert.deepEqual(listPeriods({ fromMs: 5, toMs: 5, every: 'day' }), []);
  });

  it('are listed in slices if they span many days', () => {
    assert.equal([...listPeriodsInSlices({ fromMs: 0, toMs: 1000 * 86_400_000, every: 'day' })].length, 7);
  });

  it('have days of 23 and 25 hours', () => {
    assert.deepEqual(starts('day', 'Europe/Berlin', '2026-03-29T12:00', '2026-03-30T12:00'), [
      '03-28T23:00',
      '03-29T22:00',
    ]);
    assert.deepEqual(starts('day', 'Europe/Berlin', '2026-10-24T22:00', '2026-10-26T23:00'), [
      '10-24T22:00',
      '10-25T23:00',
    ]);
  });

  it('support time zones with half-hour and quarter-hour offsets', () => {
    assert.deepEqual(starts('month', 'Asia/Kathmandu', '2024-02-10T00:00', '2024-03-31T18:16'), [
      '01-31T18:15',
      '02-29T18:15',
      '03-31T18:15',
    ]);
    assert.deepEqual(starts('day', 'Australia/Lord_Howe', '2024-10-06T00:00', '2024-10-07T00:00'), [
      '10-05T13:30',
      '10-06T13:00',
    ]);
  });

  it('begin a day without a midnight at its first moment, and a day with two at the first one', () => {
    assert.deepEqual(starts('day', 'America/Sao_Paulo', '2018-11-04T12:00', '2018-11-05T12:00'), [
      '11-04T03:00',
      '11-05T02:00',
    ]);
    assert.deepEqual(starts('day', 'America/Havana', '2024-11-03T12:00', '2024-11-04T12:00'), [
      '11-03T04:00',
      '11-04T05:00',
    ]);
  });

  it('stay in the new day if the clocks go back over midnight', () => {
    assert.deepEqual(starts('day', 'America/St_Johns', '2006-10-29T03:00', '2006-10-30T12:00'), [
      '10-29T02:30',
      '10-30T03:30',
    ]);
  });

  it('omit a day that the time zone has skipped', () => {
    assert.deepEqual(starts('day', 'Pacific/Apia', '2011-12-29T12:00', '2011-12-31T12:00'), [
      '12-29T10:00',
      '12-30T10:00',
      '12-31T10:00',
    ]);
  });

  it('begin weeks on Monday', () => {
    assert.deepEqual(starts('week', 'UTC', '1969-12-28T12:00', '1970-01-05T00:00'), ['12-22T00:00', '12-29T00:00']);
  });

  it('begin exactly where the local date changes', async () => {
    const zones = ['America/Santiago', 'Asia/Beirut', 'Africa/Cairo', 'Asia/Tehran', 'Pacific/Chatham'];
    const plans = fc.record({
      zone: fc.constantFrom(...zones),
      year: fc.integer({ min: 2008, max: 2030 }),
      month: fc.constantFrom(2, 3, 8, 9),
    });
    await fc.assert(
      fc.property(plans, ({ zone, year, month }) => {
        const format = new Intl.DateTimeFormat('en-CA', { timeZone: zone });
        const startsMs = listPeriods({
          every: 'day',
          zone,
          fromMs: Date.UTC(year, month),
          toMs: Date.UTC(year, month + 1),
        });
        for (const [at, startMs] of startsMs.entries()) {
          assert.notEqual(format.format(startMs - 1), format.format(startMs));
          assert.equal(format.format((startsMs[at + 1] ?? startMs + 1) - 1), format.format(startMs));
        }
      }),
      fuzzRuns(20),
    );
  });

  it('reject invalid or excessive ranges, with an error that names the remedy', () => {
    const range = { fromMs: 0, toMs: 1e12 };
    assert.throws(() => listPeriods({ ...range, every: 1000 }), /too-large.*1000000000 periods.*longer `every`/);
    assert.throws(() => listPeriods({ ...range, every: 'day' }), { code: 'too-large' });
    assert.throws(() => listPeriods({ ...range, every: 0 }), { code: 'invalid-value' });
    assert.throws(() => listPeriods({ ...range, every: 'month', zone: 'Mars/Base' }), /invalid-value.*Mars/);
    assert.throws(() => listPeriods({ fromMs: Number.NaN, toMs: 1, every: 'day' }), { code: 'invalid-value' });
  });
});
