import type { Retry } from '../../base/time/backoff.ts';
import type { Resolved } from '../../config/field.ts';
import { JobSchedule } from './job-schedule.ts';
import type { ClaimLimits } from './machine/job-rules.ts';
import { jobFields, type JobOptions } from './options.ts';

/** The validated options of a job, with defaults applied. */
export interface JobSettings extends Required<
  Pick<Resolved<typeof jobFields>, 'lateMsMax' | 'concurrency' | 'takeoversMax' | 'keepMs'>
> {
  readonly retry: Retry;
  readonly rateLimit?: ClaimLimits['rateLimit'];
  readonly timeoutMs?: number;
  readonly schedule: JobSchedule | undefined;
}

/** Validates the options of a job. Throws `invalid-options`. */
export function resolveJobSettings(options: JobOptions, nowMs: number): JobSettings {
  const { at, timeZone, retry, signal: _signal, ...settings } = jobFields.read('a job', options);
  return {
    lateMsMax: Number.MAX_SAFE_INTEGER,
    ...settings,
    retry: retry ?? { attempts: 1, backoffMs: 1000, backoffMaxMs: 1000 },
    schedule: at === undefined ? undefined : new JobSchedule(at, timeZone, nowMs),
  };
}
