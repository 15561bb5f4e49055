import { endsInTime } from '../../../base/time/waiting.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { alarmToDevice } from '../../../cluster/access/alarm-device.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hasDirectory, readCompleteInfo } from '../../devices/api/device-attributes.ts';
import { findName } from '../../devices/api/device-names.ts';
import type { Alarm, AlarmDelivery } from '../api/rule-state.ts';
import type { Announced, AnnouncementQuery } from '../../edge/api/alarm-channel.ts';
import { covers } from './covers.ts';
import { edgeTimeoutMs } from './edge-alarms-contract.ts';
import { callEdge, hasEdges, type KnownAlarm } from './with-edge-alarms.ts';

/** The receiver or the `notify` step that is about to announce a change of an alarm. */
export type Announcer = Pick<AnnouncementQuery, 'receiver' | 'line' | 'isPresent'>;

/**
 * Checks whether the edge of an alarm's device announces the same change itself, through a rule and a receiver of the
 * same names, or the same step with the same recipients. The hub then sends no second message. Returns `undefined` if
 * no edge can have done so.
 *
 * The promise never rejects. Without a response it resolves with false, because two messages are better than none.
 */
export function checkAnnouncedAtEdge(
  node: HostNode,
  alarm: Alarm,
  announcer: Announcer,
): Promise<Announced> | undefined {
  if (!hasEdges(node.rpc)) return undefined;
  const { rule, key, change } = alarm;
  const device = findName(alarmToDevice(alarm));
  const isInDirectory = hasDirectory(node) && device !== undefined && findTenant(device) === undefined;
  if (alarm.edge === undefined && !isInDirectory) return undefined;
  const { clock, logger } = node.parts;
  const query = async (): Promise<Announced> => {
    const edge = alarm.edge ?? (device === undefined ? undefined : (await readCompleteInfo(node, device)).edge);
    if (edge === undefined) return false;
    // The times of an edge's alarm are by another clock. What the edge has sent earlier is known from its list.
    const ageMs = alarm.edge === undefined ? clock.wallMs() - toChangedMs(alarm) : 0;
    const response = await callEdge(node.rpc, edge, {
      kind: 'announced',
      query: { rule, key, change, ageMs, ...announcer },
    });
    return typeof response === 'object' ? false : response;
  };
  const response = outsideCalls(query).catch((error: unknown) => {
    logger.debug('an edge has not said whether it announces an alarm', { rule, key, error });
    return false;
  });
  return endsInTime(clock, edgeTimeoutMs, response).then((isInTime) => isInTime && response);
}

/**
 * Whether the edge's receiver of this name has sent the last change of an active alarm. It goes by the last known state
 * of the edge's alarm, so it needs no connection.
 */
export function isSentByEdge(alarm: Alarm, known: KnownAlarm, receiver: string): boolean {
  // The deliveries are about the edge's alarm, so their time matters only for its twin.
  const changedMs = alarm.edge === undefined ? toChangedMs(alarm) - known.clockLagMs : -Infinity;
  const query = { receiver, change: alarm.change, isPresent: true };
  const isSent = (delivery: AlarmDelivery): boolean =>
    delivery.state === 'sent' && delivery.step === undefined && covers(delivery, query, changedMs);
  return known.alarm.deliveries?.some(isSent) === true;
}

/** An acknowledgement is copied to the other side later, so its times differ. An alarm has only one, however. */
function toChangedMs({ change, raisedMs, atMs }: Alarm): number {
  return change === 'seen' ? raisedMs : atMs;
}
