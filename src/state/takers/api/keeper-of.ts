import { copiesOf } from '../../../host/copies.js';
import type { HostNode } from '../../../host/host-node.js';
import { perNode } from '../../../host/host-of.js';
import type { Takers } from '../api.js';
import { NodeTakers } from '../node-takers.js';

/** The takers of a node with the switch `copies`. They exist before the node starts, and withhold until it knows them. */
export const nodeTakersOf = perNode('takers', (host) => new NodeTakers(host));

/** `undefined` without the switch `copies`: nothing is kept then beyond what the bus confirms. */
export function keeperOf(node: Pick<HostNode, 'parts'>): Takers | undefined {
  return copiesOf(node) === undefined ? undefined : nodeTakersOf(node);
}
