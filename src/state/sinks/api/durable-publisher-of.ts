/**
 * Gives other features access to the node's durable publisher. It delivers an event to each *sink*, which is a stream,
 * rule or bridge that selects its topic, before the event is acknowledged.
 */
import type { HostNode } from '../../../host/host-node.ts';
import { perNode } from '../../../host/host-of.ts';
import type { Sinks } from '../api.ts';
import { NodeSinks } from '../node-sinks.ts';

/**
 * Returns the `NodeSinks` of a node. The object exists before the node starts, and withholds acknowledgements until it
 * has loaded the list of sinks. In a cluster without data directories, no topic has a sink.
 */
export const nodeSinksOf = perNode('takers', (host) => new NodeSinks(host));

/**
 * Returns `undefined` while the cluster has no data directory, in which case only the guarantees of the bus apply. On a
 * node without one, the result changes when a data node joins, so code that runs there must not retain it.
 */
export function durablePublisherOf(node: Pick<HostNode, 'parts'>): Sinks | undefined {
  const sinks = nodeSinksOf(node);
  return sinks.isDurable ? sinks : undefined;
}
