import { Cron } from 'croner';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { optionError } from '../../base/option-checks.ts';
import type { Clock } from '../../base/clock.ts';
import { isFarAhead } from '../../base/time/cautious-time.ts';
import type { JobQueue } from './machine/job-queue.ts';
import { maySchedule } from './machine/job-rules.ts';
import { createRun, type RunRecord, type ScheduleRecord } from './machine/run-records.ts';

/** The changes that a schedule requires now. `record` and `run` must be stored atomically. */
export interface ScheduleStep {
  readonly record?: ScheduleRecord;
  readonly run?: RunRecord;
  /**
   * When to check again, unless the runs change before then. `Infinity` means that only such a change needs a check.
   */
  readonly nextMs: number;
}

/** A schedule that is further ahead of this node's clock than this is reported. */
const skewMsMax = 60_000;

/** Warns if a wrong clock has advanced a schedule into the future. */
export function checkSchedule(
  { untilMs }: ScheduleRecord,
  path: string,
  { clock, logger }: { clock: Clock; logger: Logger },
): void {
  if (untilMs <= clock.wallMs() + skewMsMax) return;
  logger.warn('a schedule is ahead of this clock: correct all clocks, then delete this key', { path });
}

/**
 * Decides when a job with a cron expression gets its next run. It has no timer; the caller polls `step`. The progress
 * of the schedule is stored in a `ScheduleRecord`, whose `untilMs` is the time up to which all scheduled times are
 * handled.
 */
export class JobSchedule {
  /** The expression and the time zone. It is stored, so that a changed schedule is recognized. */
  readonly plan: string;
  readonly definedAtMs: number;
  /** The arguments of the constructor, from which the leader of the job's stream rebuilds the schedule. */
  readonly source: readonly [at: string, timeZone: string, definedAtMs: number];
  readonly #cron: Cron;
  /** The last result of the cron library, cached because it is slow with time zones. */
  #cached = { afterMs: Infinity, nextMs: Infinity };

  /** Throws `invalid-options` for an invalid expression or time zone. */
  constructor(at: string, timeZone: string, nowMs: number) {
    this.plan = `${at} ${timeZone}`;
    this.definedAtMs = nowMs;
    this.source = [at, timeZone, nowMs];
    this.#cron = parseCron(at, checkTimeZone(timeZone));
    if (this.#nextTimeAfter(nowMs) === Infinity) throw optionError('at', 'give a time that will come', at);
  }

  /** The first scheduled time after `oldestMs` that is not handled yet, or `Infinity` if there is none. */
  dueAtMs({ plan, untilMs, changed }: ScheduleRecord, oldestMs: number): number {
    // If the schedule has changed, times before its first definition do not count as missed.
    const sinceMs = changed?.plan === this.plan ? Math.min(changed.sinceMs, this.definedAtMs) : this.definedAtMs;
    return this.#nextTimeAfter(Math.max(untilMs, oldestMs, plan === this.plan ? 0 : sinceMs));
  }

  /**
   * Returns the run that is due, if any. Several missed times give only one run, and times more than `lateMsMax` ago
   * give none. `stored` is undefined for a new schedule.
   */
  step(stored: ScheduleRecord | undefined, queue: JobQueue, lateMsMax: number, clock: Clock): ScheduleStep {
    const { plan } = this;
    const nowMs = clock.wallMs();
    if (stored === undefined) return { record: { plan, untilMs: this.definedAtMs }, nextMs: nowMs };
    // A worker that polls over HTTP defines the job anew each time, so the first definition of a changed plan must be
    // stored. Only a later definition replaces it, or workers with different plans would overwrite it in turns.
    const isKnown = stored.plan === plan || stored.changed?.plan === plan;
    if (!isKnown && this.definedAtMs > (stored.changed?.sinceMs ?? -Infinity) && !isFarAhead(clock)) {
      return { record: { ...stored, changed: { plan, sinceMs: this.definedAtMs } }, nextMs: nowMs };
    }
    // Start nothing while the previous scheduled run is unfinished, or while this node's clock is far ahead. A schedule
    // never goes back, so one run started by such a clock would stall it until that time.
    if (!maySchedule(queue) || isFarAhead(clock)) return { nextMs: Infinity };
    const nextMs = this.dueAtMs(stored, nowMs - lateMsMax);
    if (nextMs > nowMs) return { nextMs };
    const run = { ...createRun(timeToDate(nextMs).toISOString()), createdAtMs: nowMs };
    return { record: { plan, untilMs: nowMs }, run, nextMs: Infinity };
  }

  #nextTimeAfter(afterMs: number): number {
    if (afterMs < this.#cached.afterMs || afterMs >= this.#cached.nextMs) {
      this.#cached = { afterMs, nextMs: this.#cron.nextRun(timeToDate(afterMs))?.getTime() ?? Infinity };
    }
    return this.#cached.nextMs;
  }
}

/** True if an id has the form of a planned time, so that it may be that of a scheduled run. */
export function isPlannedTime(id: string): boolean {
  return /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.000Z$/.test(id);
}

function timeToDate(timeMs: number): Date {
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
