import { hashText } from '../../../base/hash.js';
import { findOrder, isOlder } from '../../devices/api/machine/report-order.js';
import type { RuleMessage } from '../api.js';
import type { KeyState, Reading } from './key-state.js';
import { dayMs } from './window-calendar.js';

/** Clocks without a battery start again at 1970 or 2000. This is the beginning of 2001. */
export const unsetBeforeMs = 978_307_200_000;
const yearMs = 365 * dayMs;
/** This many late events in a row, over this time, come from a clock that was set back. */
const lateRunMin = 3;
const lateRunMsMin = 60_000;

/** The newest time that a key has seen or reported; `-Infinity` for a new key. */
export function newestMs({ held, eventMs = -Infinity, closedMs = -Infinity, reading }: KeyState): number {
  return Math.max(held?.at(-1)?.[0] ?? -Infinity, eventMs, closedMs, reading?.[1][3] ?? -Infinity);
}

/** `undefined` for anything but a report or an event of a device. */
export function findReading(message: RuleMessage, nowMs: number): Reading | undefined {
  const order = findOrder(message, nowMs);
  if (order === undefined) return undefined;
  const { topic } = message;
  const isInDirectory = order[1] > 0 && topic.endsWith('/message/property/report');
  const saysSomething = order[0] > 0 || order[3] !== undefined;
  return [hashText(topic.slice(0, topic.indexOf('/message/'))), order, saysSomething && !isInDirectory];
}

/** True if both are readings of one device, and `next` is the older one. */
export function isOlderReading(next: Reading | undefined, last: Reading | undefined): boolean {
  return next !== undefined && next[0] === last?.[0] && isOlder(next[1], last[1]);
}

/** The reading, with an arrival that is not after `limitMs`. */
export function limitArrival(reading: Reading, limitMs: number): Reading {
  const [source, [connection, arrival, arrivedMs, ...rest], mustStore] = reading;
  return arrivedMs <= limitMs ? reading : [source, [connection, arrival, limitMs, ...rest], mustStore];
}

/** True if the clock of a key, which had a real date, has started again. */
export function isUnset(state: KeyState, timeMs: number): boolean {
  return timeMs < unsetBeforeMs && timeMs < newestMs(state) - yearMs;
}

/**
 * Notes a late event. True if the late events of the key come from a clock that was set back: their times go on, and do not catch up. The
 * times of a backlog go on much faster, and those of a repeated event stand still.
 */
export function noteLate(state: KeyState, timeMs: number, nowMs: number): boolean {
  const [sinceMs, firstMs, count] = state.lateRun ?? [nowMs, timeMs, 0];
  const [passedMs, movedMs] = [nowMs - sinceMs, timeMs - firstMs];
  const isInStep = movedMs > 0 && movedMs <= 2 * passedMs;
  state.lateRun = isInStep ? [sinceMs, firstMs, count + 1] : [nowMs, timeMs, 1];
  return isInStep && count + 1 >= lateRunMin && passedMs >= lateRunMsMin;
}
