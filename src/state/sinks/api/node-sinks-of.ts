/**
 * Gives other features access to the node's durable publisher. It delivers an event to each *sink*, which is a stream,
 * rule or bridge that selects its topic, before the event is acknowledged.
 */
import { perNode } from '../../../host/host-of.ts';
import { NodeSinks } from '../node-sinks.ts';

/**
 * Returns the `NodeSinks` of a node. The object exists before the node starts, and withholds acknowledgements until it
 * has loaded the list of sinks. In a cluster without data directories, no topic has a sink.
 */
export const nodeSinksOf = perNode('takers', (host) => new NodeSinks(host));
