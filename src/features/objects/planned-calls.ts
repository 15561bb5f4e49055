/**
 * The timers and reminders of a keyed object, which are scheduled calls of its methods. They are kept in immutable
 * lists, sorted by time. Each change creates a new list, so that it can be undone if the method fails.
 */
import { ClusterError } from '../../base/errors.ts';
import { checkNumber, checkOptionNames, optionError } from '../../base/option-checks.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import type { ObjectSchedule } from './api.ts';
import { methodLengthMax } from './define-object.ts';
import type { ObjectWire, ScheduledCall } from './object-wire.ts';
import { findGivenMs } from '../../config/given-time.ts';

/** Validates a schedule, and creates its timer or reminder. Throws `invalid-options` or `invalid-value`. */
export function createScheduledCall(
  method: string,
  schedule: ObjectSchedule,
  nowMs: number,
  wire: ObjectWire,
): ScheduledCall {
  checkOptionNames(schedule, scheduleNames, 'a timer or reminder');
  const { name = method } = schedule;
  const everyMs = findGivenMs('every', schedule.every, schedule.everyMs);
  const afterMs = findGivenMs('after', schedule.after, schedule.afterMs) ?? everyMs;
  if (afterMs === undefined) throw optionError('afterMs', 'give after, every or both', afterMs);
  if (everyMs !== undefined) checkNumber('everyMs', everyMs, 10, centuryMs);
  // A negative delay is due immediately, so that a program may pass `deadline - Date.now()`.
  checkNumber('afterMs', afterMs, -centuryMs, centuryMs);
  if (typeof name !== 'string' || name.length > methodLengthMax) {
    throw optionError('name', `give a string of at most ${methodLengthMax} characters`, name);
  }
  const input = wire.writeValue(schedule.input).slice();
  return {
    name,
    method,
    input,
    atMs: Math.ceil(nowMs + Math.max(0, afterMs)),
    everyMs: Math.ceil(everyMs ?? 0),
    failures: 0,
  };
}

/** Adds a call, or replaces the one with the same name. Throws `too-large`. */
export function withCall(calls: readonly ScheduledCall[], call: ScheduledCall): readonly ScheduledCall[] {
  const others = withoutCall(calls, call.name);
  if (others.length >= scheduledCallsMax && others.length === calls.length) {
    throw new ClusterError(
      'too-large',
      `an object has at most ${scheduledCallsMax} timers and ${scheduledCallsMax} reminders`,
    );
  }
  return others.toSpliced(others.findLastIndex(({ atMs }) => atMs <= call.atMs) + 1, 0, call);
}

/** Removes the call of this name, if there is one. */
export function withoutCall(calls: readonly ScheduledCall[], name: string): readonly ScheduledCall[] {
  return calls.filter((call) => call.name !== name);
}

/** The list after a call has run. A periodic call is rescheduled without drift, and missed times are skipped. */
export function afterRun(
  calls: readonly ScheduledCall[],
  call: ScheduledCall,
  nowMs: number,
): readonly ScheduledCall[] {
  const { name, atMs, everyMs } = call;
  if (everyMs === 0) return withoutCall(calls, name);
  return withCall(calls, { ...call, failures: 0, atMs: atMs + (Math.floor((nowMs - atMs) / everyMs) + 1) * everyMs });
}

/**
 * The list after a reminder has failed: it runs again after a second, then after twice as long each time, up to a
 * minute.
 */
export function afterFailure(
  calls: readonly ScheduledCall[],
  call: ScheduledCall,
  nowMs: number,
): readonly ScheduledCall[] {
  const atMs = Math.ceil(nowMs + retryDelayMs({ backoffMs: 1000, backoffMaxMs: 60_000 }, call.failures));
  return withCall(calls, { ...call, atMs, failures: call.failures + 1 });
}

const scheduleNames = new Set(['after', 'every', 'afterMs', 'everyMs', 'input', 'name']);
const centuryMs = 100 * 365 * 86_400_000;
const scheduledCallsMax = 1000;
