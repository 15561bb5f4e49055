import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { Placement } from '../../../state/placement/api.ts';
import type { Alarm, AlarmDelivery, AlarmPage } from '../api/rule-state.ts';
import { createLocalHost } from '../cluster/local-host.ts';
import { receiversOf } from './node-receivers.ts';
import { queryDeliveries, queueToRole } from './stored-queue.ts';

/**
 * Adds to each alarm of a page the delivery status of its notifications. They are in the message queue of its rule, and
 * in those of the receivers (mail, webhook or chat) of its tenant. Each queue lives on one node and is addressed by its
 * `role` name. A queue that does not respond is skipped, so that it cannot hide an alarm. With `line`, only the
 * messages of that sender count (see `QueuedMessage`).
 */
export async function addDeliveries(
  node: HostNode,
  placement: Placement,
  page: AlarmPage,
  line?: string,
): Promise<AlarmPage> {
  const queriesByRole = new Map<string, { readonly receiver: string | undefined; readonly alarms: Alarm[] }>();
  const add = (role: string, receiver: string | undefined, alarm: Alarm): void => {
    const query = queriesByRole.get(role) ?? { receiver, alarms: [] };
    queriesByRole.set(role, query);
    query.alarms.push(alarm);
  };
  for (const alarm of page.alarms) {
    const receivers = receiversOf(node).findReceivers(findTenant(alarm.rule));
    for (const name of receivers.keys()) add(queueToRole('receiver', name), toOwnName(name), alarm);
    add(queueToRole('rule', alarm.rule), undefined, alarm);
  }
  const deps = { placement, codec: createLocalHost(node.parts).codec };
  // Skip queues that no node owns, such as that of a rule without a `notify` step.
  const queries = [...queriesByRole].filter(([role]) => placement.explain(role, '').owner !== undefined);
  const results = await Promise.allSettled(
    queries.map(([role, { alarms }]) => queryDeliveries(deps, role, alarms, line)),
  );
  const deliveriesByAlarm = new Map<Alarm, readonly AlarmDelivery[]>();
  for (const [at, [, { receiver, alarms }]] of queries.entries()) {
    const result = results[at];
    for (const [index, alarm] of alarms.entries()) {
      const deliveries = result?.status === 'fulfilled' ? (result.value[index] ?? []) : [];
      const named = receiver === undefined ? deliveries : deliveries.map((one) => Object.assign({ receiver }, one));
      if (deliveries.length > 0) deliveriesByAlarm.set(alarm, [...(deliveriesByAlarm.get(alarm) ?? []), ...named]);
    }
  }
  const withDeliveries = (alarm: Alarm): Alarm => {
    const deliveries = deliveriesByAlarm.get(alarm);
    return deliveries === undefined ? alarm : { ...alarm, deliveries: [...(alarm.deliveries ?? []), ...deliveries] };
  };
  return { ...page, alarms: page.alarms.map(withDeliveries) };
}
