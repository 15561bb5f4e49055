import { findTenant, toClusterName } from '../../../base/tenant-names.js';
import type { HostNode } from '../../../host/host-node.js';
import { eachPage } from '../../../host/operations/paging.js';
import type { Alarm } from '../api/rule-state.js';
import { activeAlarms } from '../cluster/cluster-alarms.js';
import { peersContract } from '../cluster/peers-contract.js';
import { placeOf } from './machine/message-queue.js';
import { type StoredQueue, toQueuedAlarm } from './stored-queue.js';

const pageMax = 500;

/**
 * Gives the queue of a receiver what it has missed: alarms from before its time, from nodes of an earlier release, or that found it full. Only the
 * owner of the queue does anything.
 */
export async function compareAlarms(node: HostNode, queue: StoredQueue, tenant: string | undefined): Promise<void> {
  const { own } = queue;
  if (own === undefined) return;
  const unlisted = new Map(own.list('').map((message) => [message.place, message]));
  const { list } = activeAlarms(node);
  // The names of the rules of a tenant have one beginning, so they follow each other.
  const first = tenant === undefined ? '' : toClusterName(tenant, '');
  let isComplete = true;
  for await (const { alarms, partial } of eachPage((after) => list({ after: after || first, limit: pageMax }))) {
    const missed = alarms.flatMap((alarm) => {
      if (findTenant(alarm.rule) !== tenant) return [];
      const [before, known] = [unlisted.get(placeOf(alarm)), own.find(placeOf(alarm), '')];
      unlisted.delete(placeOf(alarm));
      if (alarm.muted !== undefined) return [];
      if (known === undefined || known.atMs < alarm.atMs) return toQueuedAlarm(alarm);
      // The list is newer than a message from before it, whatever the clocks say.
      const isWrong = !partial && known === before && known.alarm?.active === false;
      return isWrong ? toQueuedAlarm({ ...alarm, atMs: known.atMs + 1 }) : [];
    });
    if (missed.length > 0) await queue.announce(missed);
    isComplete &&= !partial;
    if (tenant !== undefined && alarms.some(({ rule }) => findTenant(rule) !== tenant)) break;
  }
  if (!isComplete) return;
  const gone = [...unlisted.values()].flatMap(({ alarm, atMs }) => (alarm?.active === true ? toEnd(alarm, atMs) : []));
  for (const rule of new Set(gone.map((alarm) => alarm.rule))) {
    const active = await findActiveKeys(node, rule);
    const ended = gone.filter((alarm) => alarm.rule === rule && active?.has(alarm.key) === false);
    for (let at = 0; at < ended.length; at += pageMax) await queue.announce(ended.slice(at, at + pageMax));
  }
}

/** Its time is the earliest that follows, so that each true change since then wins. */
function toEnd({ by: _by, note: _note, ...alarm }: Alarm, atMs: number): Alarm {
  return { ...alarm, change: 'cleared', active: false, atMs: atMs + 1, value: null };
}

/** `undefined` unless all keys of the rule have an owner. A list alone does not show that all nodes of a rule are away. */
async function findActiveKeys(node: HostNode, rule: string): Promise<ReadonlySet<string> | undefined> {
  const answers = await node.rpc.callAll(peersContract, 'alarms', { rule, limit: 1 }, { timeoutMs: 2000 });
  if (!answers.some((answer) => answer.kind === 'value' && answer.value.length > 0)) return undefined;
  const keys = new Set<string>();
  for await (const page of eachPage((after) => activeAlarms(node).list({ rule, after, limit: pageMax }))) {
    if (page.partial) return undefined;
    for (const { key } of page.alarms) keys.add(key);
  }
  return keys;
}
