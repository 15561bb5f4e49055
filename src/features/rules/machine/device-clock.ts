/**
 * Decides which of two messages of a device is newer, and detects a device clock that was set back. A stateful rule
 * drops old messages, so that a delayed report cannot clear an alarm. Without this detection it would drop all reports
 * of a device whose clock has been reset. The state of a rule is kept per key, which here is one device.
 *
 * The position of a message is a `MessagePosition`, the tuple `[deviceHash, order, mustStore]`. `mustStore` is true if
 * the rule has to store the position itself, because the cluster does not keep it with the latest values of the device.
 *
 * `order` is a tuple too:
 * - 0: the number of the device's connection, or 0 if it is unknown.
 * - 1: the sequence number that the gateway gave the report, or 0 if the report passed no gateway.
 * - 2: the arrival time.
 * - 3: the device's own timestamp, if it sent one.
 */
import { hashText } from '../../../base/hash.ts';
import { findOrder, isOlder } from '../../devices/api/machine/report-order.ts';
import type { RuleMessage } from '../api.ts';
import type { KeyState, MessagePosition } from './key-state.ts';
import { dayMs } from './window-calendar.ts';

/**
 * The start of 2001. An earlier time indicates an unset clock, because clocks without a battery restart at 1970 or
 * 2000.
 */
export const unsetBeforeMs = 978_307_200_000;
const yearMs = 365 * dayMs;
/** A device clock counts as set back after `lateStreakMin` consecutive late events over at least `lateStreakMsMin`. */
const lateStreakMin = 3;
const lateStreakMsMin = 60_000;

/**
 * Returns the newest time that a key has seen, or `-Infinity` for a new key. It is the latest of these times: that of
 * the last event in the reorder buffer, that of the last processed event, the end of the last closed window, and the
 * device's timestamp in the last position.
 */
export function newestMs({ held, eventMs = -Infinity, closedMs = -Infinity, reading }: KeyState): number {
  return Math.max(held?.at(-1)?.[0] ?? -Infinity, eventMs, closedMs, reading?.[1][3] ?? -Infinity);
}

/** Returns the position of a report or an event of a device, or `undefined` for any other message. */
export function findPosition(message: RuleMessage, nowMs: number): MessagePosition | undefined {
  const order = findOrder(message, nowMs);
  if (order === undefined) return undefined;
  const { topic } = message;
  // A property report that has passed a gateway is stored, with its order, among the latest values of the device.
  const isRecoverable = order[1] > 0 && topic.endsWith('/message/property/report');
  const hasOrder = order[0] > 0 || order[3] !== undefined;
  return [hashText(topic.slice(0, topic.indexOf('/message/'))), order, hasOrder && !isRecoverable];
}

/** True if both positions are from the same device, and `next` is older than `last`. */
export function isOlderPosition(next: MessagePosition | undefined, last: MessagePosition | undefined): boolean {
  return next !== undefined && next[0] === last?.[0] && isOlder(next[1], last[1]);
}

/** Returns the position with its arrival time capped at `limitMs`. */
export function limitArrival(position: MessagePosition, limitMs: number): MessagePosition {
  const [deviceHash, [connection, arrival, arrivedMs, ...deviceTime], mustStore] = position;
  return arrivedMs <= limitMs ? position : [deviceHash, [connection, arrival, limitMs, ...deviceTime], mustStore];
}

/** True if `timeMs` shows that the device clock of a key, which had a real date before, has been reset. */
export function isClockReset(state: KeyState, timeMs: number): boolean {
  return timeMs < unsetBeforeMs && timeMs < newestMs(state) - yearMs;
}

/**
 * Records a late event. Returns true if the late events of the key indicate a clock that was set back: their timestamps
 * advance at about the speed of real time. The timestamps of a backlog advance much faster, and those of a repeated
 * event do not advance.
 */
export function recordLateEvent(state: KeyState, timeMs: number, nowMs: number): boolean {
  // The current streak of late events has the arrival time and the timestamp of its first event, and its length.
  const [sinceMs, firstMs, count] = state.lateRun ?? [nowMs, timeMs, 0];
  const [realElapsedMs, deviceElapsedMs] = [nowMs - sinceMs, timeMs - firstMs];
  const followsRealTime = deviceElapsedMs > 0 && deviceElapsedMs <= 2 * realElapsedMs;
  state.lateRun = followsRealTime ? [sinceMs, firstMs, count + 1] : [nowMs, timeMs, 1];
  return followsRealTime && count + 1 >= lateStreakMin && realElapsedMs >= lateStreakMsMin;
}
