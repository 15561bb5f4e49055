import { checkInteger, checkOptionNames, optionError, withoutUndefined } from '../../core/option-checks.js';
import type { JobOptions } from './api.js';
import { JobSchedule } from './job-schedule.js';

/** Checked options, with their defaults. */
export interface JobSettings extends Required<Omit<JobOptions, 'at' | 'timeZone'>> {
  readonly schedule: JobSchedule | undefined;
}

const most = Number.MAX_SAFE_INTEGER;
const defaults = { lateMsMax: most, concurrency: 8, retries: 0, retryMs: 1000, takeoversMax: 10, keepMs: 604_800_000 };
const names = new Set(['at', 'timeZone', ...Object.keys(defaults)]);

/** Throws `invalid-options`. */
export function resolveJobSettings(options: JobOptions, nowMs: number): JobSettings {
  checkOptionNames(options, names, 'a job');
  const { at, timeZone = 'UTC', ...settings } = { ...defaults, ...withoutUndefined(options) };
  checkInteger('lateMsMax', settings.lateMsMax, 1000, most);
  checkInteger('concurrency', settings.concurrency, 1, 1000);
  checkInteger('retries', settings.retries, 0, 1000);
  checkInteger('retryMs', settings.retryMs, 0, 3_600_000);
  checkInteger('takeoversMax', settings.takeoversMax, 0, most);
  checkInteger('keepMs', settings.keepMs, 1000, most);
  if (at === undefined) return { ...settings, schedule: undefined };
  // The library takes a text with a colon as a date.
  if (typeof at !== 'string' || at.includes(':')) {
    throw optionError('at', "give a cron expression such as '0 2 * * *'", at);
  }
  return { ...settings, schedule: new JobSchedule(at, timeZone, nowMs) };
}
