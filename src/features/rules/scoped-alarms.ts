import { hasAlarm } from '../../cluster/access/scope.js';
import { ClusterError } from '../../core/errors.js';
import type { RightHolder } from '../../host/operations/operation-request.js';
import { eachPage } from '../../host/operations/paging.js';
import type { Alarm, AlarmPage, AlarmQuery, AlarmRequest } from './api/rule-state.js';

type ListAlarms = (query: AlarmQuery) => Promise<AlarmPage>;

/** A page of the alarms of the caller's devices. All pages are read for it, so that `total` and `next` tell nothing about other devices or tenants. */
export async function listInScope(query: AlarmQuery, { principal }: RightHolder, list: ListAlarms): Promise<AlarmPage> {
  const { devices, tenant } = principal.scope;
  if (devices === undefined && tenant === undefined) return list(query);
  const { rule, after = '', limit = 100 } = query;
  const own: Alarm[] = [];
  const state: { partial: boolean; moving?: true } = { partial: false };
  for await (const { alarms, partial, moving } of eachPage((from) => list({ rule, after: from, limit: 1000 }))) {
    own.push(...alarms.filter((alarm) => devices === undefined || hasAlarm(devices, alarm)));
    state.partial ||= partial;
    if (moving === true) state.moving = true;
  }
  const rest = own.filter((alarm) => placeOf(alarm) > after);
  const last = rest.length > limit ? rest[limit - 1] : undefined;
  return { alarms: rest.slice(0, limit), total: own.length, ...state, ...(last && { next: placeOf(last) }) };
}

/** Ties a request to an alarm of the caller's devices. Rejects with `not-found` for any other. */
export async function toScopedRequest(
  request: AlarmRequest,
  caller: RightHolder,
  list: ListAlarms,
): Promise<AlarmRequest> {
  if (caller.deviceScope === undefined) return request;
  const { rule, key } = request;
  const { alarms } = await listInScope({ rule, limit: Number.POSITIVE_INFINITY }, caller, list);
  const alarm = alarms.find((one) => one.key === key && one.id === (request.id ?? one.id));
  if (alarm !== undefined) return { ...request, id: alarm.id };
  throw new ClusterError('not-found', `rule ${rule} has no such alarm for the devices of ${caller.name}`);
}

function placeOf({ rule, key }: Alarm): string {
  return `${rule} ${key}`;
}
