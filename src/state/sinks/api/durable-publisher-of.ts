/**
 * Gives other features access to the node's durable publisher. It delivers an event to each *sink*, which is a stream,
 * rule or bridge that selects its topic, before the event is acknowledged.
 */
import { replicationOptionOf } from '../../../host/replication-factor.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { perNode } from '../../../host/host-of.ts';
import type { Sinks } from '../api.ts';
import { NodeSinks } from '../node-sinks.ts';

/**
 * Returns the `NodeSinks` of a node. The object exists before the node starts, and withholds acknowledgements until it
 * has loaded the list of sinks. Without replication (the option `copies`), it acknowledges nothing, and serves only the
 * sinks that run on this node.
 */
export const nodeSinksOf = perNode('takers', (host) => new NodeSinks(host));

/**
 * Returns `undefined` without replication (the option `copies`), in which case only the guarantees of the bus apply.
 */
export function durablePublisherOf(node: Pick<HostNode, 'parts'>): Sinks | undefined {
  return replicationOptionOf(node) === undefined ? undefined : nodeSinksOf(node);
}
