import { type AlarmNames, alarmToDevice } from '../../../cluster/access/alarm-device.ts';
import type { Alarm } from '../api/rule-state.ts';
import { rankOf } from './machine/alarm-rank.ts';
import { placeOf } from './machine/alarm-place.ts';
import type { MessageQueue, QueuedMessage } from './machine/message-queue.ts';

/** Returns what an alarm of an edge has in common with its twin at the hub. An alarm without a device has no twin. */
export function placeWithDevice(alarm: AlarmNames): string {
  const hasNoDevice = typeof alarm.edge === 'string' && alarm.device === undefined;
  return hasNoDevice ? `${placeOf(alarm)}\n\n${alarm.edge}` : `${placeOf(alarm)}\n${alarmToDevice(alarm)}`;
}

/** Returns the `place` of an alarm change in a queue. A hub and each of its edges can have an alarm of one rule and key. */
export function placeOfChange(alarm: AlarmNames): string {
  return alarm.edge === undefined ? placeOf(alarm) : placeWithDevice(alarm);
}

/**
 * Returns the last change of an alarm's twin, if a queue has that as active. For an edge's alarm without a device, the
 * hub's alarm of the same rule and key counts as its twin here.
 */
export function findFollowedTwin(queue: Pick<MessageQueue, 'find'>, alarm: Alarm): QueuedMessage | undefined {
  const twin = queue.find(alarm.edge === undefined ? placeWithDevice(alarm) : placeOf(alarm), '');
  if (twin?.alarm?.active !== true) return undefined;
  return alarm.device === undefined || placeWithDevice(twin.alarm) === placeWithDevice(alarm) ? twin : undefined;
}

/** Whether a change is no news after that of its twin. A higher severity is news, and so is a reminder of the hub. */
export function isCoveredBy(alarm: Alarm, twin: QueuedMessage | undefined): boolean {
  const isReminder = alarm.edge === undefined && (alarm.change === 'repeated' || alarm.change === 'escalated');
  return twin?.alarm !== undefined && !isReminder && rankOf(alarm) >= rankOf(twin.alarm);
}
