/**
 * Adds the alarms of edges to those of their hub's own rules. An alarm of the hub and one of an edge are *twins* if they
 * have the same rule, key and device, as when both sides run the same file. Twins are listed as one alarm, and a
 * request changes both.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import type { Alarm, AlarmPage, AlarmQuery, AlarmRequest, Alarms } from '../api/rule-state.ts';
import type { AlarmCommand } from '../cluster/peers-contract.ts';
import { placeWithDevice } from '../receivers/alarm-places.ts';
import { placeOf } from '../receivers/machine/alarm-place.ts';
import { alarmToCursor } from '../state/alarm-cursor.ts';
import { findStringField, readAlarmRequest } from '../state/alarm-requests.ts';
import type { Announced, EdgeRequest } from '../../edge/api/alarm-channel.ts';
import {
  type EdgeAlarmList,
  type EdgeAlarmQuery,
  edgeAlarmsContract,
  edgeTimeoutMs,
  toIdAtEdge,
} from './edge-alarms-contract.ts';

type ActiveAlarms = Pick<Alarms, 'list' | 'acknowledge' | 'clear'>;
type Rpc = HostNode['rpc'];

const listTimeoutMs = 2000;

/** Whether an edge has connected to a running node of this cluster. */
export function hasEdges(rpc: Rpc): boolean {
  return rpc.instances(edgeAlarmsContract).length > 0;
}

/** Extends `own`, which covers the rules of this cluster, to the alarms of its edges. */
export function withEdgeAlarms(rpc: Rpc, own: ActiveAlarms): ActiveAlarms {
  return {
    list: (query) => (hasEdges(rpc) ? list(rpc, own, query) : own.list(query)),
    acknowledge: (request) => change(rpc, own, 'acknowledge', request),
    clear: (request) => change(rpc, own, 'clear', request),
  };
}

/** Sends a request to an edge, through the node that has its connection. Rejects with `unavailable` if none has. */
export async function callEdge(rpc: Rpc, edge: string, request: EdgeRequest): Promise<Alarm | Announced> {
  const options = { timeoutMs: edgeTimeoutMs + 1000 };
  const responses = await rpc.callAll(edgeAlarmsContract, 'relay', { edge, request }, options);
  for (const response of responses) if (response.kind === 'value' && response.value !== null) return response.value;
  for (const response of responses) if (response.kind === 'error') throw response.error;
  throw new ClusterError('unavailable', `edge ${edge} is not connected; try again later, or at the edge`, {
    ran: false,
  });
}

/**
 * Returns the hub's twin of each alarm of an edge that has one, and the hub's alarms with the same rule and key as one
 * of them, whether twins or not.
 */
export async function findTwins(
  own: Pick<Alarms, 'list'>,
  ofEdges: readonly Alarm[],
): Promise<{ readonly twins: ReadonlyMap<Alarm, Alarm>; readonly namesakes: readonly Alarm[] }> {
  const places = new Set(ofEdges.map(placeOf));
  const withDevices = new Map(ofEdges.map((one) => [placeWithDevice(one), one]));
  const twins = new Map<Alarm, Alarm>();
  const namesakes: Alarm[] = [];
  const scan = async (rule: string): Promise<void> => {
    for await (const { alarms } of eachPage((after) => own.list({ rule, after, limit: 1000 }))) {
      for (const alarm of alarms) {
        if (!places.has(placeOf(alarm))) continue;
        namesakes.push(alarm);
        const twin = withDevices.get(placeWithDevice(alarm));
        if (twin !== undefined) twins.set(twin, alarm);
      }
    }
  };
  await Promise.all(Array.from(new Set(ofEdges.map(({ rule }) => rule)), scan));
  return { twins, namesakes };
}

/** The last known state of an edge's alarm. Its times are by the edge's clock, which is `clockLagMs` behind the hub's. */
export interface KnownAlarm {
  readonly alarm: Alarm;
  readonly clockLagMs: number;
}

export interface KnownAlarms {
  /** The alarms by `placeWithDevice`, which twins have in common. */
  readonly alarms: ReadonlyMap<string, KnownAlarm>;
  /** The edges of which the hub has a complete list. A restart of the hub or a new channel drops the list. */
  readonly edges: ReadonlySet<string>;
}

/** Reads the last known alarms of one edge, or of all. */
export async function readKnownAlarms(rpc: Rpc, only?: string): Promise<KnownAlarms> {
  const { lists = [] } = hasEdges(rpc) ? await readEdges(rpc, { edge: only }) : {};
  const edges = lists.filter(({ partial, clockLagMs }) => !partial && clockLagMs !== undefined).map(({ edge }) => edge);
  const known = lists.flatMap(({ alarms, clockLagMs = 0 }) => alarms.map((alarm) => ({ alarm, clockLagMs })));
  return { alarms: new Map(known.map((one) => [placeWithDevice(one.alarm), one])), edges: new Set(edges) };
}

async function readEdges(
  rpc: Rpc,
  query: EdgeAlarmQuery,
): Promise<Pick<AlarmPage, 'alarms' | 'partial'> & { readonly lists: readonly EdgeAlarmList[] }> {
  const responses = await rpc.callAll(edgeAlarmsContract, 'list', query, { timeoutMs: listTimeoutMs });
  const newest = new Map<string, EdgeAlarmList>();
  for (const one of responses.flatMap((response) => (response.kind === 'value' ? response.value : []))) {
    if (one.openedMs > (newest.get(one.edge)?.openedMs ?? -Infinity)) newest.set(one.edge, one);
  }
  const lists = [...newest.values()];
  return {
    lists,
    alarms: lists.flatMap(({ alarms }) => alarms),
    partial: lists.some(({ partial }) => partial) || responses.some(({ kind }) => kind === 'error'),
  };
}

async function list(rpc: Rpc, own: ActiveAlarms, query: AlarmQuery | undefined): Promise<AlarmPage> {
  // This also validates the query.
  const { next: ownNext, ...page } = await own.list(query);
  const { rule, after = '', limit = 100 } = query ?? {};
  const edges = await readEdges(rpc, { rule });
  const { twins } = await findTwins(own, edges.alarms);
  const twinIds = new Set(Array.from(twins.values(), ({ id }) => id));
  const rows = [
    ...page.alarms.filter(({ id }) => !twinIds.has(id)),
    ...edges.alarms.map((alarm) => joinTwins(alarm, twins.get(alarm))),
  ]
    .map((alarm) => [alarmToCursor(alarm), alarm] as const)
    // Beyond `ownNext`, the hub's own alarms are not known yet.
    .filter(([cursor]) => cursor > after && cursor <= (ownNext ?? cursor))
    .toSorted(([left], [right]) => (left < right ? -1 : 1));
  const next = rows.length > limit ? rows[limit - 1]?.[0] : ownNext;
  return {
    ...page,
    alarms: rows.slice(0, limit).map(([, alarm]) => alarm),
    total: page.total + edges.alarms.length - twins.size,
    partial: page.partial || edges.partial,
    ...(next !== undefined && { next }),
  };
}

/** Returns the hub's twin, if there is one, marked with the edge and with the messages that were sent there. */
function joinTwins(atEdge: Alarm, own: Alarm | undefined): Alarm {
  const { edge = '', device = '', deliveries } = atEdge;
  return own === undefined ? atEdge : { ...own, edge, device, ...(deliveries && { deliveries }) };
}

async function change(rpc: Rpc, own: ActiveAlarms, action: AlarmCommand['wish'], input: AlarmRequest): Promise<Alarm> {
  const [rule, key] = [findStringField(input, 'rule', 64), findStringField(input, 'key', 256)];
  const edge = findStringField(input, 'edge', 256);
  if (rule === undefined || key === undefined) return own[action](input);
  const ofEdges = hasEdges(rpc) ? (await readEdges(rpc, { rule })).alarms.filter((alarm) => alarm.key === key) : [];
  if (ofEdges.length === 0 && edge === undefined) return own[action](input);
  const request = readAlarmRequest(rule, key, input);
  const changeAtEdge = async (alarm: Alarm): Promise<Alarm> => {
    const command = { ...request, id: toIdAtEdge(alarm), wish: action };
    const changed = await callEdge(rpc, alarm.edge ?? '', { kind: 'change', command });
    return typeof changed === 'object' ? changed : alarm;
  };
  const { twins, namesakes } = await findTwins(own, ofEdges);
  const [ownAlarm] = namesakes;
  const meansOwn = edge === undefined && ownAlarm !== undefined && ownAlarm.id === (request.id ?? ownAlarm.id);
  const selected = meansOwn
    ? [...twins.keys()]
    : ofEdges.filter(
        (alarm) =>
          alarm.edge === (edge ?? alarm.edge) && [undefined, alarm.id, twins.get(alarm)?.id].includes(request.id),
      );
  const [atEdge] = selected;
  if (atEdge === undefined) {
    if (edge === undefined) return own[action](request);
    throw new ClusterError('not-found', `edge ${edge} has no such alarm of rule ${rule} for the key ${key}`);
  }
  if (selected.length > 1) {
    const names = selected.map((alarm) => alarm.edge).join(', ');
    throw new ClusterError('invalid-value', `several edges have this alarm: give one of ${names} as edge (--edge)`);
  }
  const twin = twins.get(atEdge);
  if (twin === undefined) return changeAtEdge(atEdge);
  // An edge that is away gets an acknowledgement when it is back. An alarm that it could not clear stays in the list.
  const [changed] = await Promise.all([
    own[action]({ ...request, id: twin.id }),
    Promise.allSettled([changeAtEdge(atEdge)]),
  ]);
  return joinTwins(atEdge, changed);
}
