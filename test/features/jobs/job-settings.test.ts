import assert from 'node:assert/strict';
import { resolveJobSettings } from '../../../src/features/jobs/job-settings.ts';

describe('the options of a job', () => {
  it('accept durations with units', () => {
    const { keepMs, lateMsMax, retry } = resolveJobSettings({ keep: '1d', lateMax: '5m', retry: { backoff: '2s' } }, 0);
    assert.deepEqual([keepMs, lateMsMax], [86_400_000, 300_000]);
    assert.deepEqual(retry, { attempts: 3, backoffMs: 2000, backoffMaxMs: 3_600_000 });
  });

  it('round fractional milliseconds up', () => {
    const ms = 1000.5;
    const times = { keepMs: ms, lateMsMax: ms, timeoutMs: ms, rateLimit: { runs: 1, perMs: ms } };
    const settings = resolveJobSettings({ ...times, retry: { backoffMs: ms, backoffMaxMs: ms } }, 0);
    const { keepMs, lateMsMax, timeoutMs, rateLimit, retry } = settings;
    const all = [keepMs, lateMsMax, timeoutMs, rateLimit?.perMs, retry.backoffMs, retry.backoffMaxMs];
    assert.deepEqual(new Set(all), new Set([1001]));
  });

  it('give a run one attempt without retry, and three with an empty one', () => {
    assert.equal(resolveJobSettings({}, 0).retry.attempts, 1);
    assert.equal(resolveJobSettings({ retry: {} }, 0).retry.attempts, 3);
  });

  it('keep a run for a week and read a schedule in UTC by default', () => {
    const { keepMs, takeoversMax, schedule } = resolveJobSettings({ at: '0 2 * * *' }, 0);
    assert.deepEqual([keepMs, takeoversMax], [7 * 86_400_000, 10]);
    assert.equal(schedule?.dueAtMs({ plan: schedule.plan, untilMs: 0 }, 0), 2 * 3_600_000);
  });
});
