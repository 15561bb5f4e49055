/**
 * Gives the receivers of a hub the alarms that only an edge has. No rule of the hub announces those, so their changes
 * are found by comparing the queue with the last known alarms of the edge.
 *
 * If the hub's rule has the same alarm, its *twin*, the queue decides which of the two is news (see `isCoveredBy`).
 */
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { callWire } from '../../../host/operations/call-nodes.ts';
import { edgeStatesWire } from '../../edge/api/edge-info.ts';
import type { Alarm } from '../api/rule-state.ts';
import { activeAlarms } from '../cluster/cluster-alarms.ts';
import { isSentByEdge } from '../edges/announced-at-edge.ts';
import { edgeTimeoutMs } from '../edges/edge-alarms-contract.ts';
import { findTwins, readKnownAlarms } from '../edges/with-edge-alarms.ts';
import { toCleared } from './compare-alarms.ts';
import { type StoredQueue, toQueuedAlarm } from './stored-queue.ts';

const announceMax = 500;

/** Adds the missing changes of one edge's alarms, or of all edges. It does nothing unless this node owns the queue. */
export async function compareEdgeAlarms(
  node: HostNode,
  queue: StoredQueue,
  receiver: string,
  edge: string | undefined,
): Promise<void> {
  const { own: localQueue } = queue;
  if (localQueue === undefined) return;
  const known = await readKnownAlarms(node.rpc, edge);
  const changes: Alarm[] = [];
  for (const [place, one] of known.alarms) {
    const { deliveries: _deliveries, ...alarm } = one.alarm;
    const queued = localQueue.find(place, '')?.alarm;
    const isMissing =
      queued?.active === true
        ? queued.id !== alarm.id || queued.change !== alarm.change || queued.atMs < alarm.atMs
        : !isSentByEdge(alarm, one, receiver);
    // The change must replace the queued one, even if the edge's clock was set back.
    const atMs = Math.max(alarm.atMs, (queued?.atMs ?? -Infinity) + 1);
    if (isMissing && alarm.muted === undefined) changes.push(toQueuedAlarm({ ...alarm, atMs }));
  }
  const unlisted = localQueue.list('').flatMap(({ place, alarm, atMs }) => {
    const isCompared = alarm?.edge !== undefined && alarm.edge === (edge ?? alarm.edge);
    return isCompared && alarm.active && !known.alarms.has(place) ? toCleared(withoutCurrentValues(alarm), atMs) : [];
  });
  await announceAll(queue, changes);
  // Without the list of its edge, an alarm has ended only if that edge was removed.
  const hasList = (alarm: Alarm): boolean => known.edges.has(alarm.edge ?? '');
  const states = unlisted.every(hasList)
    ? []
    : await callWire(node.rpc, edgeStatesWire, undefined, { timeoutMs: edgeTimeoutMs });
  const removed = new Set<unknown>(states.filter(({ state }) => state === 'removed').map((one) => one.edge));
  const ended = unlisted.filter((alarm) => hasList(alarm) || removed.has(alarm.edge));
  const { twins } = await findTwins(activeAlarms(node), ended);
  await announceAll(
    queue,
    ended.filter((alarm) => !twins.has(alarm)),
  );
}

async function announceAll(queue: StoredQueue, changes: readonly Alarm[]): Promise<void> {
  for (let at = 0; at < changes.length; at += announceMax) await queue.announce(changes.slice(at, at + announceMax));
}

/** The hub does not learn which value has ended an alarm, and an older one must not be shown as the present. */
function withoutCurrentValues(alarm: Alarm): Alarm {
  const readings = alarm.readings?.map(({ current: _current, ...reading }) => reading);
  return withoutUndefined({ ...alarm, readings });
}
