/**
 * Restricts the alarm operations to the caller's scope. An account can be limited to some devices or to a tenant, and
 * must then neither see nor change other alarms. The nodes that own the alarms do not filter them, so the node that
 * receives the request lists them all and selects.
 */
import { alarmToDevice } from '../../cluster/access/alarm-device.ts';
import { hasAlarm } from '../../cluster/access/scope.ts';
import { ClusterError } from '../../base/errors.ts';
import type { PermissionHolder } from '../../host/operations/operation-request.ts';
import { eachPage } from '../../host/operations/paging.ts';
import { readHeapLimit } from '../../io/nodejs/read-heap.ts';
import type { Alarm, AlarmPage, AlarmQuery, AlarmRequest, AlarmSeverity } from './api/rule-state.ts';
import { alarmToCursor } from './state/alarm-cursor.ts';
import { PageSize } from './state/own-alarms.ts';
import { heapToCapacity } from './state/state-capacity.ts';

type ListAlarms = (query: AlarmQuery) => Promise<AlarmPage>;

/** A filter for alarms. The node that receives the request applies it. */
export interface AlarmFilter {
  readonly device?: string | undefined;
  readonly severity?: AlarmSeverity | undefined;
  /** Selects acknowledged alarms or, if false, unacknowledged ones. */
  readonly seen?: boolean | undefined;
}

function matchesAlarm({ device, severity, seen }: AlarmFilter, alarm: Alarm): boolean {
  if ((severity ?? alarm.severity) !== alarm.severity || (seen ?? alarm.seen) !== alarm.seen) return false;
  return device === undefined || alarmToDevice(alarm) === device;
}

/**
 * Returns a page of the alarms that belong to the caller's devices and match a filter. It reads all pages, so that
 * `total` and `next` reveal nothing about other devices or tenants.
 */
export async function listInScope(
  query: AlarmQuery & AlarmFilter,
  caller: PermissionHolder,
  list: ListAlarms,
): Promise<AlarmPage> {
  const page = await selectPage(query, caller, list);
  return { ...page, alarms: page.alarms.map((alarm) => redactDeliveries(alarm, caller)) };
}

/**
 * Hides the delivery details that the caller may not see. An account that is limited to some devices must not learn
 * whom the operator notifies. An error names servers, and may quote a message about other devices.
 */
function redactDeliveries(alarm: Alarm, caller: PermissionHolder): Alarm {
  if (alarm.deliveries === undefined) return alarm;
  const { deliveries, ...bare } = alarm;
  if (caller.principal.scope.devices !== undefined) return bare;
  if (caller.allows('view', 'rules')) return alarm;
  return { ...bare, deliveries: deliveries.map(({ error: _error, ...delivery }) => delivery) };
}

async function selectPage(
  filteredQuery: AlarmQuery & AlarmFilter,
  { principal }: PermissionHolder,
  list: ListAlarms,
): Promise<AlarmPage> {
  const { devices, tenant } = principal.scope;
  const { device, severity, seen, ...query } = filteredQuery;
  if ([devices, tenant, device, severity, seen].every((one) => one === undefined)) return list(query);
  const { rule, after = '', limit = 100 } = query;
  const pageAlarms: Alarm[] = [];
  const [size, { decodedBytes }] = [new PageSize(), heapToCapacity(readHeapLimit())];
  // `partial` means that alarms may be missing, and `moving` that some are on their way to another node.
  const state: { total: number; partial: boolean; moving?: true } = { total: 0, partial: false };
  let lastOnPage: Alarm | undefined;
  for await (const { alarms, partial, moving } of eachPage((from) => list({ rule, after: from, limit: 1000 }))) {
    for (const alarm of alarms.filter((one) => devices === undefined || hasAlarm(devices, one))) {
      if (!matchesAlarm(filteredQuery, alarm)) continue;
      state.total += 1;
      if (alarmToCursor(alarm) <= after) continue;
      if (pageAlarms.length < limit && size.add(alarm, decodedBytes)) pageAlarms.push(alarm);
      else lastOnPage = pageAlarms.at(-1);
    }
    state.partial ||= partial;
    if (moving === true) state.moving = true;
  }
  return { alarms: pageAlarms, ...state, ...(lastOnPage && { next: alarmToCursor(lastOnPage) }) };
}

/**
 * Checks that a request to acknowledge or clear an alarm concerns one of the caller's devices, and returns it with that
 * alarm's id, so that it cannot affect a later alarm of the key. Rejects with `not-found` for any other alarm, or with
 * `unavailable` while the rule's keys are moving between nodes.
 */
export async function toScopedRequest(
  request: AlarmRequest,
  caller: PermissionHolder,
  list: ListAlarms,
): Promise<AlarmRequest> {
  if (caller.deviceScope === undefined) return request;
  const { rule, key } = request;
  const { devices } = caller.principal.scope;
  let isMoving = false;
  for await (const { alarms, moving } of eachPage((after) => list({ rule, after, limit: 1000 }))) {
    // The hub and several of its edges can have an alarm for one key.
    const alarm = alarms
      .filter((one) => one.key === key && one.id === (request.id ?? one.id) && one.edge === (request.edge ?? one.edge))
      .find((one) => devices === undefined || hasAlarm(devices, one));
    if (alarm !== undefined) return { ...request, id: alarm.id };
    isMoving ||= moving === true;
  }
  if (isMoving) throw new ClusterError('unavailable', `keys of rule ${rule} are moving; try again`, { ran: false });
  throw new ClusterError('not-found', `rule ${rule} has no such alarm for the devices of ${caller.name}`);
}
