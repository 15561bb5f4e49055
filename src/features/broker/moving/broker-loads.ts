/**
 * Polls the brokers while MQTT clients are moved between nodes, for a shutdown or a rebalance. The result determines
 * where clients can go, and how fast they can be disconnected without overloading the logins there.
 */
import type { HostNode } from '../../../host/host-node.ts';
import { callEachNode, nodesOf } from '../../../host/operations/call-nodes.ts';
import { wiresOf } from '../../../host/operations/wire.ts';
import type { BrokerLoad } from '../admin-rows.ts';
import type { Pressure } from '../machine/move-pace.ts';
import { brokerContract } from '../operations.ts';

/** Interval at which the brokers are polled while clients are moved. */
export const moveStepMs = 200;
/** Login delay above which a broker counts as having a queue, rather than a short burst. */
const queuedMs = 500;
const { load } = wiresOf(brokerContract);

/** The brokers that can receive moved clients. */
export interface BrokerLoads {
  /** The names of all brokers that are not known to be leaving, sorted. */
  readonly nodes: readonly string[];
  /** The load of each broker in `nodes` that has responded. */
  readonly loads: ReadonlyMap<string, BrokerLoad>;
  /** `queued`: logins are waiting at some broker, or a response was late. `free`: all brokers keep up. */
  readonly pressure: Pressure;
}

/** Queries the load of all brokers, including the local one. Never rejects. */
export async function readLoads({ rpc, parts: { clock } }: HostNode, timeoutMs = 1000): Promise<BrokerLoads> {
  const startedMs = clock.now();
  const { answers, missing } = await callEachNode(rpc, load, undefined, { timeoutMs });
  const leaving = new Set(answers.flatMap(({ node, answer }) => (answer.isLeaving ? [node] : [])));
  const nodes = nodesOf(rpc, load.service).filter((node) => !leaving.has(node));
  const loads = new Map(answers.filter(({ node }) => nodes.includes(node)).map(({ node, answer }) => [node, answer]));
  // Connections that a busy node has not accepted yet appear in none of its queues, but its response is then late too.
  const isLate = missing.length > 0 || clock.now() - startedMs > queuedMs;
  const isQueued = isLate || [...loads.values()].some(({ loginMs }) => loginMs > queuedMs);
  return { nodes, loads, pressure: isQueued ? 'queued' : 'free' };
}
