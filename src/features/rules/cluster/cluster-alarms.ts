import { ClusterError, readField } from '../../../core/errors.js';
import { findText, readAlarmRequest } from '../state/alarm-requests.js';
import type { OwnAlarms } from '../state/keyed-rule.js';
import type { Alarm, AlarmPage, AlarmQuery, Alarms } from '../api/rule-state.js';
import type { HostNode } from '../../../host/host-node.js';
import { type AlarmWish, peersContract } from './peers-contract.js';

type AlarmsNode = Pick<HostNode, 'rpc' | 'cluster'>;

const answerMs = 2000;
const pageMax = 1000;

/** The alarms of the cluster, for any running node. It needs no rule of its own. */
export function clusterAlarms(node: Pick<HostNode, 'rpc' | 'cluster'>): Alarms {
  return {
    list: async (query) => list(node, readQuery(query)),
    acknowledge: async (request) => change(node, readWish('acknowledge', request)),
    clear: async (request) => change(node, readWish('clear', request)),
  };
}

/** Throws `invalid-value`. */
export function readQuery(given: unknown): AlarmQuery & { readonly limit: number } {
  const limit = readField(given, 'limit') ?? 100;
  if (typeof limit !== 'number' || !Number.isInteger(limit) || limit < 1 || limit > pageMax) {
    throw new ClusterError('invalid-value', `limit must be a whole number from 1 to ${pageMax}`);
  }
  return { rule: findText(given, 'rule', 64), after: findText(given, 'after', 512), limit };
}

/** Throws `invalid-value`. */
export function readWish(wish: unknown, given: unknown): AlarmWish {
  const [rule, key] = [findText(given, 'rule', 64), findText(given, 'key', 256)];
  if (rule === undefined || key === undefined) {
    throw new ClusterError('invalid-value', 'give the rule and the key of the alarm');
  }
  return { ...readAlarmRequest(rule, key, given), wish: wish === 'clear' ? wish : 'acknowledge' };
}

async function list({ rpc, cluster }: AlarmsNode, query: ReturnType<typeof readQuery>): Promise<AlarmPage> {
  const answers = await rpc.callAll(peersContract, 'alarms', query, { timeoutMs: answerMs });
  const parts = answers.flatMap((answer) => (answer.kind === 'value' ? answer.value : []));
  // A slot that moves can be in two answers. A space sorts before all characters of a rule's name.
  const newestLast = parts.flatMap(({ alarms }) => alarms).toSorted((left, right) => left.atMs - right.atMs);
  const found = new Map(newestLast.map((alarm) => [`${alarm.rule} ${alarm.key}`, alarm]));
  const places = [...found.keys()].toSorted().slice(0, query.limit);
  const { total, isComplete } = countAlarms(parts);
  // Nobody can tell a dead node from one that raises alarms on the other side of a partition.
  const partial =
    !isComplete ||
    parts.some((part) => part.partial) ||
    cluster.partition.lostCount > 0 ||
    answers.some(({ kind }) => kind === 'error');
  const next = found.size > query.limit ? { next: places.at(-1) ?? '' } : {};
  return {
    alarms: places.flatMap((place) => found.get(place) ?? []),
    total,
    partial,
    ...next,
    ...(isComplete ? {} : { moving: true }),
  };
}

function countAlarms(parts: readonly OwnAlarms[]): { total: number; isComplete: boolean } {
  const rules = new Map<string, Map<number, number>>();
  let total = 0;
  for (const { rule, served } of parts) {
    const counts = rules.get(rule) ?? new Map<number, number>();
    rules.set(rule, counts);
    for (const [slot, count] of served) {
      total += count - (counts.get(slot) ?? 0);
      counts.set(slot, count);
    }
  }
  return { total, isComplete: parts.every(({ rule, slots }) => rules.get(rule)?.size === slots) };
}

async function change({ rpc }: AlarmsNode, wish: AlarmWish): Promise<Alarm> {
  const { rule } = wish;
  const client = rpc.client(peersContract);
  const missing = new ClusterError('not-found', `no node runs a rule ${rule} with an alarm`);
  const offers = rpc.instances(peersContract).map(async ({ node }) => {
    if ((await client.alarms({ rule, limit: 1 }, { node, timeoutMs: answerMs })).length === 0) throw missing;
    return node;
  });
  const node = await Promise.any(offers).catch(({ errors }: AggregateError) => {
    throw ClusterError.from(errors.find((error) => error !== missing) ?? missing, 'unavailable');
  });
  return client.change(wish, { node });
}
