import { copiesOptionOf } from '../../../host/copies.js';
import type { HostNode } from '../../../host/host-node.js';
import { perNode } from '../../../host/host-of.js';
import type { Sinks } from '../api.js';
import { NodeSinks } from '../node-sinks.js';

/** The sinks of a node. They exist before it starts, and withhold until it knows them. Without the option `copies` they only take claims. */
export const nodeSinksOf = perNode('takers', (host) => new NodeSinks(host));

/** `undefined` without the option `copies`: nothing is kept then beyond what the bus confirms. */
export function durablePublisherOf(node: Pick<HostNode, 'parts'>): Sinks | undefined {
  return copiesOptionOf(node) === undefined ? undefined : nodeSinksOf(node);
}
