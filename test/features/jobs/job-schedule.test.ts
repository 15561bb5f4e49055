import assert from 'node:assert/strict';
import { JobSchedule } from '../../../src/features/jobs/job-schedule.ts';

describe('the schedule of a job', () => {
  for (const [at, zone, from, ...times] of [
    ['30 2 * * *', 'Europe/Berlin', '03-27T12:00', '03-28T01:00', '03-29T00:30'],
    ['30 2 * * *', 'Europe/Berlin', '10-30T12:00', '10-31T00:30', '11-01T01:30'],
    ['@hourly', 'Europe/Berlin', '10-30T23:30', '10-31T00:00', '10-31T01:00', '10-31T02:00'],
    ['@daily', 'Asia/Kolkata', '01-01T00:00', '01-01T18:30'],
    ['0 0 L * *', 'UTC', '02-01T00:00', '02-28T00:00', '03-31T00:00'],
    ['*/15 8-17 * * MON-FRI', 'UTC', '01-01T17:40', '01-01T17:45', '01-04T08:00'],
    [' 0  0/5\t* * * ? ', 'UTC', '01-01T00:01', '01-01T00:05', '01-01T00:10'],
    ['0 0 * * 0', 'UTC', '01-01T00:00', '01-03T00:00'],
    ['@weekly', 'UTC', '01-01T00:00', '01-03T00:00', '01-10T00:00'],
    ['@monthly', 'UTC', '01-01T00:00', '02-01T00:00'],
    ['0 0 * * 7', 'UTC', '01-01T00:00', '01-03T00:00'],
  ] as const) {
    it(`finds the times of ${at} in ${zone} after ${from}`, () => {
      let untilMs = Date.parse(`2027-${from}Z`);
      const schedule = new JobSchedule(at, zone, untilMs);
      for (const time of times) {
        untilMs = schedule.dueAtMs({ plan: schedule.plan, untilMs }, 0);
        assert.equal(new Date(untilMs).toISOString(), `2027-${time}:00.000Z`);
      }
    });
  }

  it('does not catch up on times from before it was changed', () => {
    const schedule = new JobSchedule('0 3 * * *', 'UTC', Date.parse('2027-01-01T12:00Z'));
    const old = { plan: '0 2 * * * UTC', untilMs: Date.parse('2027-01-01T02:00Z') };
    assert.equal(schedule.dueAtMs(old, 0), Date.parse('2027-01-02T03:00Z'));
  });
});
