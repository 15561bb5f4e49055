import { copiesOf } from '../../../host/copies.js';
import type { HostNode } from '../../../host/host-node.js';
import { perNode } from '../../../host/host-of.js';
import type { Takers } from '../api.js';
import { NodeTakers } from '../node-takers.js';

/** The takers of a node. They exist before it starts, and withhold until it knows them. Without the switch `copies` they only take claims. */
export const nodeTakersOf = perNode('takers', (host) => new NodeTakers(host));

/** `undefined` without the switch `copies`: nothing is kept then beyond what the bus confirms. */
export function keeperOf(node: Pick<HostNode, 'parts'>): Takers | undefined {
  return copiesOf(node) === undefined ? undefined : nodeTakersOf(node);
}
