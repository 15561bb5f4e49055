/**
 * The timers and reminders of a keyed object, which are scheduled calls of its methods. They are kept in immutable
 * lists, sorted by time. Each change creates a new list, so that it can be undone if the method fails.
 */
import { ClusterError } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import type { ObjectSchedule } from './api.ts';
import type { ObjectWire, ScheduledCall } from './object-wire.ts';
import { scheduleOptions } from './options.ts';

/** Validates a schedule, and creates its timer or reminder. Throws `invalid-options` or `invalid-value`. */
export function createScheduledCall(
  method: string,
  schedule: ObjectSchedule,
  nowMs: number,
  wire: ObjectWire,
): ScheduledCall {
  const {
    name = method,
    everyMs,
    afterMs = everyMs,
    input: value,
  } = scheduleOptions.read('a timer or reminder', schedule);
  if (afterMs === undefined) throw optionError('after', 'give after, every or both', afterMs);
  const input = wire.writeValue(value).slice();
  return {
    name,
    method,
    input,
    atMs: Math.ceil(nowMs + Math.max(0, afterMs)),
    everyMs: everyMs ?? 0,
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

const scheduledCallsMax = 1000;
