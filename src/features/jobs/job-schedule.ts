import { Cron } from 'croner';
import { ClusterError } from '../../core/errors.js';
import { optionError } from '../../core/option-checks.js';
import type { ScheduleRecord } from './job-records.js';

/** The times of a cron expression in a time zone. It has no timer. */
export class JobSchedule {
  readonly plan: string;
  readonly definedAtMs: number;
  readonly #cron: Cron;
  /** The last answer of the library, which is slow with time zones. */
  #known = { afterMs: Infinity, nextMs: Infinity };

  /** Throws `invalid-options`. */
  constructor(at: string, timeZone: string, nowMs: number) {
    this.plan = `${at} ${timeZone}`;
    this.definedAtMs = nowMs;
    this.#cron = parseCron(at, checkTimeZone(timeZone));
    if (this.#next(nowMs) === Infinity) throw optionError('at', 'give a time that will come', at);
  }

  /** The first time that is not handled and lies after `oldestMs`. `Infinity` if there is none. */
  dueAtMs({ plan, untilMs }: ScheduleRecord, oldestMs: number): number {
    // A changed schedule has not missed the times before its definition.
    return this.#next(Math.max(untilMs, oldestMs, plan === this.plan ? 0 : this.definedAtMs));
  }

  #next(afterMs: number): number {
    if (afterMs < this.#known.afterMs || afterMs >= this.#known.nextMs) {
      this.#known = { afterMs, nextMs: this.#cron.nextRun(timeToDate(afterMs))?.getTime() ?? Infinity };
    }
    return this.#known.nextMs;
  }
}

/** A time in milliseconds since 1970 as a date. */
export function timeToDate(timeMs: number): Date {
  // oxlint-disable-next-line no-restricted-globals -- a date is a value here and not the time
  return new Date(timeMs);
}

function checkTimeZone(timeZone: string): string {
  try {
    return timeZone === 'UTC' ? timeZone : new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone;
  } catch {
    throw optionError('timeZone', "give a name such as 'Europe/Berlin'", timeZone);
  }
}

function parseCron(at: string, timezone: string): Cron {
  try {
    // `sloppyRanges` allows `0/5`, as Spring does.
    return new Cron(at.trim(), { sloppyRanges: true, ...(timezone === 'UTC' ? { utcOffset: 0 } : { timezone }) });
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new ClusterError('invalid-options', `at: give a cron expression such as '0 2 * * *' (${reason})`, { cause });
  }
}
