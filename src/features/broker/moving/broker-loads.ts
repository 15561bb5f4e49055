import type { HostNode } from '../../../host/host-node.js';
import { askEach, nodesOf } from '../../../host/operations/ask-nodes.js';
import { wiresOf } from '../../../host/operations/wire.js';
import type { BrokerLoad } from '../admin-rows.js';
import type { Pressure } from '../machine/move-pace.js';
import { brokerContract } from '../operations.js';

/** The time between two looks at the brokers while clients move. */
export const moveStepMs = 200;
/** A longer wait is a queue, and not just a burst. */
const queuedMs = 500;
const { load } = wiresOf(brokerContract);

/** The brokers that can get clients. */
export interface BrokerLoads {
  /** All that are not known to leave, sorted. */
  readonly nodes: readonly string[];
  /** Those of them that have answered. */
  readonly loads: ReadonlyMap<string, BrokerLoad>;
  readonly pressure: Pressure;
}

/** Asks all brokers, also that of this node. Never rejects. */
export async function readLoads({ rpc, parts: { clock } }: HostNode, timeoutMs = 1000): Promise<BrokerLoads> {
  const askedMs = clock.now();
  const { answers, missing } = await askEach(rpc, load, undefined, { timeoutMs });
  const leaving = new Set(answers.flatMap(({ node, answer }) => (answer.isLeaving ? [node] : [])));
  const nodes = nodesOf(rpc, load.service).filter((node) => !leaving.has(node));
  const loads = new Map(answers.filter(({ node }) => nodes.includes(node)).map(({ node, answer }) => [node, answer]));
  // Connections that a busy node has not accepted yet are in none of its queues, but its answer is late too.
  const isLate = missing.length > 0 || clock.now() - askedMs > queuedMs;
  const isQueued = isLate || [...loads.values()].some(({ loginMs }) => loginMs > queuedMs);
  if (isQueued) return { nodes, loads, pressure: 'queued' };
  return { nodes, loads, pressure: loads.size < nodes.length ? 'unknown' : 'free' };
}
