import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import type { Alarm } from '../api/rule-state.ts';
import { activeAlarms } from '../cluster/cluster-alarms.ts';
import { peersContract } from '../cluster/peers-contract.ts';
import { placeOf } from './machine/alarm-place.ts';
import { SentByEdges } from './sent-by-edges.ts';
import { type StoredQueue, toQueuedAlarm } from './stored-queue.ts';

const pageMax = 500;

/**
 * Reconciles the queue of a receiver, which sends alarms to a mailbox, webhook or chat, with the cluster's list of
 * active alarms. The queue can miss alarm changes: those from before the receiver existed, and those that arrived while
 * it was full. This function adds the missing raises and clears. It does nothing unless this node owns the queue.
 *
 * The queue keeps the last change of each alarm, even after sending it. Its id there is `placeOf(alarm)`, which
 * consists of the rule and the key, such as a device id.
 */
export async function compareAlarms(node: HostNode, queue: StoredQueue, receiver: string): Promise<void> {
  const { own: localQueue } = queue;
  if (localQueue === undefined) return;
  const tenant = findTenant(receiver);
  const sentByEdges = new SentByEdges(node.rpc, queue, receiver);
  // The argument `''` selects the alarm changes, as opposed to the messages of `notify` steps. Each alarm that the
  // cluster lists is removed from this snapshot, so the active ones that remain may have cleared.
  const ownChanges = localQueue.list('').filter(({ alarm }) => alarm?.edge === undefined);
  const unlistedChanges = new Map(ownChanges.map((message) => [message.place, message]));
  const { list } = activeAlarms(node);
  // The rule names of a tenant share a prefix, so they are contiguous in the list.
  const startCursor = tenant === undefined ? '' : toClusterName(tenant, '');
  let isComplete = true;
  for await (const { alarms, partial } of eachPage((after) => list({ after: after || startCursor, limit: pageMax }))) {
    const missed = alarms.flatMap((alarm) => {
      if (findTenant(alarm.rule) !== tenant) return [];
      const [queuedAtStart, queued] = [unlistedChanges.get(placeOf(alarm)), localQueue.find(placeOf(alarm), '')];
      unlistedChanges.delete(placeOf(alarm));
      if (alarm.muted !== undefined) return [];
      if (queued === undefined || queued.atMs < alarm.atMs) return toQueuedAlarm(alarm);
      // The queue says cleared, but the list says active. If the queue already had that change before the list was
      // fetched, the list is more recent, whatever the timestamps say. The alarm is then queued with a later timestamp,
      // so that it wins.
      const isWronglyCleared = !partial && queued === queuedAtStart && queued.alarm?.active === false;
      return isWronglyCleared ? toQueuedAlarm({ ...alarm, atMs: queued.atMs + 1 }) : [];
    });
    const unsent = await sentByEdges.omitSent(missed);
    if (unsent.length > 0) await queue.announce(unsent, true);
    isComplete &&= !partial;
    if (tenant !== undefined && alarms.some(({ rule }) => findTenant(rule) !== tenant)) break;
  }
  // A list is `partial` while a node is unreachable. A missing alarm then does not prove that it has cleared.
  if (!isComplete) return;
  await sentByEdges.deleteUnused();
  const clearCandidates = [...unlistedChanges.values()].flatMap(({ alarm, atMs }) =>
    alarm?.active === true ? toCleared(alarm, atMs) : [],
  );
  for (const rule of new Set(clearCandidates.map((alarm) => alarm.rule))) {
    const active = await findActiveKeys(node, rule);
    const ended = clearCandidates.filter((alarm) => alarm.rule === rule && active?.has(alarm.key) === false);
    for (let at = 0; at < ended.length; at += pageMax) await queue.announce(ended.slice(at, at + pageMax));
  }
}

/**
 * Creates the `cleared` change for an alarm that is no longer listed. Its time is just after that of the queued change,
 * `atMs`, so that any real change since then wins.
 */
export function toCleared({ by: _by, note: _note, ...alarm }: Alarm, atMs: number): Alarm {
  return { ...alarm, change: 'cleared', active: false, atMs: atMs + 1, value: null };
}

/**
 * Returns the keys of a rule's active alarms, or `undefined` unless all its keys have an owner. An empty list alone
 * could also mean that all nodes of the rule are down.
 */
async function findActiveKeys(node: HostNode, rule: string): Promise<ReadonlySet<string> | undefined> {
  const responses = await node.rpc.callAll(peersContract, 'alarms', { rule, limit: 1 }, { timeoutMs: 2000 });
  if (!responses.some((response) => response.kind === 'value' && response.value.length > 0)) return undefined;
  const keys = new Set<string>();
  for await (const page of eachPage((after) => activeAlarms(node).list({ rule, after, limit: pageMax }))) {
    if (page.partial) return undefined;
    for (const { key } of page.alarms) keys.add(key);
  }
  return keys;
}
