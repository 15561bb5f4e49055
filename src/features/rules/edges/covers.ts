import type { AnnouncementQuery } from '../../edge/api/alarm-channel.ts';
import type { AlarmDelivery } from '../api/rule-state.ts';

/** The rules of both sides make the same change within this time of each other. */
const sameChangeMs = 5000;

/** Whether the edge's newest message about an alarm makes the hub's message about its change at `changedMs` needless. */
export function covers(
  delivery: AlarmDelivery,
  query: Pick<AnnouncementQuery, 'receiver' | 'change' | 'isPresent'>,
  changedMs: number,
): boolean {
  const { state, change, failures, sentMs = -Infinity } = delivery;
  const [{ receiver }, active] = [query, query.change !== 'cleared'];
  if (failures > 0 || state === 'failed') return false;
  // A receiver of the hub checks again whether a waiting message was sent. A step does not.
  if (receiver === undefined ? state !== 'sent' : delivery.receiver !== receiver) return false;
  if (query.change === 'seen' && change !== 'seen') return false;
  // The end of an alarm must not follow the edge's message that it has begun again.
  if (!active && change !== 'cleared') return sentMs > changedMs + sameChangeMs;
  const isSentSince = (sinceMs: number): boolean => state === 'waiting' || sentMs >= sinceMs;
  // A raise from the backlog must not follow the edge's message that the alarm has ended.
  if (active && change === 'cleared') return query.isPresent !== true && isSentSince(changedMs);
  return isSentSince(changedMs - sameChangeMs);
}
