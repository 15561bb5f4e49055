/**
 * Lists, acknowledges and clears the alarms of the whole cluster from any node. A rule has at most one alarm per key,
 * such as a device id. Its keys are hashed into slots, and each slot is owned by one node, so a list queries all nodes
 * and merges their responses. A slot that is moving between nodes can be missing from the responses, or appear twice.
 */
import { ClusterError, readField } from '../../../base/errors.ts';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { alarmChangeOptions, alarmListOptions, muteOptions } from '../api/alarm-options.ts';
import { alarmQueryFor040 } from '../../../host/upgrade-from-0.4.ts';
import { findStringField, readAlarmRequest } from '../state/alarm-requests.ts';
import type { OwnAlarms } from '../state/own-alarms.ts';
import type { Alarm, AlarmPage, AlarmQuery, Alarms } from '../api/rule-state.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { callWire } from '../../../host/operations/call-nodes.ts';
import { withEdgeAlarms } from '../edges/with-edge-alarms.ts';
import { mutesWire, muteWire, unmuteWire } from '../mutes/mutes-contract.ts';
import { type AlarmCommand, peersContract } from './peers-contract.ts';

type AlarmsNode = Parameters<typeof clusterAlarms>[0];

/** The responses of all nodes to one list request. */
interface OwnerResponses {
  /**
   * The responses of all rounds of queries, oldest first. Each item has the alarms of one rule on one node, the rule's
   * total number of `slots`, and the slots that this node serves (`served`), with their alarm counts.
   */
  readonly rulePages: readonly OwnAlarms[];
  /** True if `parts` covers every slot of every rule. */
  readonly isComplete: boolean;
  readonly hasErrors: boolean;
}

const responseTimeoutMs = 2000;
const pageMax = 1000;
/**
 * How long a list retries while slots are missing. That is long enough for a planned handover between two nodes. A
 * failover takes longer, and is not awaited: the caller gets the alarms of the other slots, marked as partial.
 */
const movingSlotsWaitMs = 1000;
const movingBackoff: Backoff = { backoffMs: 20, backoffMaxMs: 200 };

/**
 * Returns the alarms API of the cluster for any running node, which needs no rule of its own. Without `node.parts`,
 * which has the clock, a list does not wait for keys that are moving.
 */
export function clusterAlarms(node: Pick<HostNode, 'rpc' | 'cluster'> & Partial<Pick<HostNode, 'parts'>>): Alarms {
  const alarms = withEdgeAlarms(node.rpc, activeAlarms(node));
  return {
    list: async (query) => alarms.list(alarmListOptions.read('alarms.list', query)),
    acknowledge: async (request) => alarms.acknowledge(alarmChangeOptions.read('alarms.acknowledge', request)),
    clear: async (request) => alarms.clear(alarmChangeOptions.read('alarms.clear', request)),
    mute: async (options) => {
      const { from, until, ...request } = muteOptions.read('alarms.mute', options);
      return callWire(node.rpc, muteWire, withoutUndefined({ ...request, fromMs: from, untilMs: until }), {});
    },
    unmute: (id) => callWire(node.rpc, unmuteWire, { id }, {}),
    mutes: () => callWire(node.rpc, mutesWire, {}, {}),
  };
}

/** The part of `clusterAlarms` that involves neither mutes nor the alarms of edges. */
export function activeAlarms(node: AlarmsNode): Pick<Alarms, 'list' | 'acknowledge' | 'clear'> {
  return {
    list: async (query) => list(node, readQuery(query)),
    acknowledge: async (request) => changeAlarm(node, readAlarmCommand('acknowledge', request)),
    clear: async (request) => changeAlarm(node, readAlarmCommand('clear', request)),
  };
}

/** Validates an alarm query. Throws `invalid-value`. */
export function readQuery(input: unknown): AlarmQuery & { readonly limit: number } {
  const limit = readField(input, 'limit') ?? 100;
  if (typeof limit !== 'number' || !Number.isInteger(limit) || limit < 1 || limit > pageMax) {
    throw new ClusterError('invalid-value', `limit must be an integer from 1 to ${pageMax}`);
  }
  return { rule: findStringField(input, 'rule', 64), after: findStringField(input, 'after', 512), limit };
}

/** Validates a request to acknowledge or clear an alarm. Throws `invalid-value`. */
export function readAlarmCommand(command: unknown, input: unknown): AlarmCommand {
  const [rule, key] = [findStringField(input, 'rule', 64), findStringField(input, 'key', 256)];
  if (rule === undefined || key === undefined) {
    throw new ClusterError('invalid-value', 'give the rule and the key of the alarm');
  }
  return { ...readAlarmRequest(rule, key, input), wish: command === 'clear' ? command : 'acknowledge' };
}

async function list(node: AlarmsNode, query: ReturnType<typeof readQuery>): Promise<AlarmPage> {
  const { rulePages: parts, isComplete, hasErrors } = await queryOwners(node, query);
  // A moving slot can appear in two responses, so the newest alarm wins. In the sort key, the space sorts before all
  // characters of a rule name.
  const newestLast = parts.flatMap(({ alarms }) => alarms).toSorted((left, right) => left.atMs - right.atMs);
  const found = new Map(newestLast.map((alarm) => [`${alarm.rule} ${alarm.key}`, alarm]));
  // A node truncates a response that gets too large (`isCut`), and its last alarm then only marks where. The page must
  // end before the earliest such cut. Otherwise the next page would begin after alarms that this node has not sent.
  const [firstCutKey] = parts
    .flatMap(({ rule, alarms, isCut }) => (isCut === true ? `${rule} ${alarms.at(-1)?.key}` : []))
    .toSorted();
  const sortKeys = [...found.keys()]
    .filter((sortKey) => firstCutKey === undefined || sortKey < firstCutKey)
    .toSorted()
    .slice(0, query.limit);
  // A node that the cluster has lost contact with may be raising alarms on the other side of a network partition. It
  // cannot do so for a strict rule whose slots all have an owner on this side.
  const areAllStrict = parts.length > 0 && parts.every(({ isStrict }) => isStrict);
  const mayHaveOtherOwners = node.cluster.partition.lostCount > 0 && !areAllStrict;
  const partial = !isComplete || hasErrors || mayHaveOtherOwners || parts.some((part) => part.partial);
  const next = found.size > sortKeys.length ? { next: sortKeys.at(-1) ?? '' } : {};
  return {
    alarms: sortKeys.flatMap((sortKey) => found.get(sortKey) ?? []),
    total: countAlarms(parts),
    partial,
    ...next,
    ...(isComplete ? {} : { moving: true }),
  };
}

/**
 * Queries all nodes for their alarms, and retries while a slot is in no response because of its handover. The responses
 * of all rounds are combined, because a different slot may be moving in each round.
 */
async function queryOwners(
  { rpc, parts: hostParts }: AlarmsNode,
  query: ReturnType<typeof readQuery>,
): Promise<OwnerResponses> {
  const clock = hostParts?.clock;
  const untilMs = (clock?.now() ?? 0) + movingSlotsWaitMs;
  const parts: OwnAlarms[] = [];
  for (let round = 0; ; round += 1) {
    const responses = await rpc.callAll(
      peersContract,
      'alarms',
      { ...query, ...alarmQueryFor040 },
      { timeoutMs: responseTimeoutMs },
    );
    for (const response of responses) {
      if (response.kind === 'value') for (const part of response.value) parts.push(part);
    }
    const counts = countBySlot(parts);
    const isComplete = parts.every(({ rule, slots }) => counts.get(rule)?.size === slots);
    const pauseMs = retryDelayMs(movingBackoff, round);
    if (isComplete || clock === undefined || clock.now() + pauseMs > untilMs) {
      return { rulePages: parts, isComplete, hasErrors: responses.some(({ kind }) => kind === 'error') };
    }
    await sleep(clock, pauseMs);
  }
}

function countAlarms(parts: readonly OwnAlarms[]): number {
  let total = 0;
  for (const counts of countBySlot(parts).values()) for (const count of counts.values()) total += count;
  return total;
}

/** Returns the most recent alarm count of each slot, by rule name. */
function countBySlot(parts: readonly OwnAlarms[]): ReadonlyMap<string, ReadonlyMap<number, number>> {
  const rules = new Map<string, Map<number, number>>();
  for (const { rule, served } of parts) {
    const counts = rules.get(rule) ?? new Map<number, number>();
    rules.set(rule, counts);
    for (const [slot, count] of served) counts.set(slot, count);
  }
  return rules;
}

/** Sends the command to the first node that confirms that it runs the rule. */
async function changeAlarm({ rpc }: AlarmsNode, command: AlarmCommand): Promise<Alarm> {
  const { rule } = command;
  const client = rpc.client(peersContract);
  const missing = new ClusterError('not-found', `no node runs a rule ${rule} with an alarm`);
  const candidates = rpc.instances(peersContract).map(async ({ node }) => {
    if ((await client.alarms({ rule, limit: 1 }, { node, timeoutMs: responseTimeoutMs })).length === 0) throw missing;
    return node;
  });
  const node = await Promise.any(candidates).catch(({ errors }: AggregateError) => {
    throw ClusterError.from(errors.find((error) => error !== missing) ?? missing, 'unavailable');
  });
  return client.change(command, { node });
}
