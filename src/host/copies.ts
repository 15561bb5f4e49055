import { readField } from '../core/errors.js';
import type { HostNode } from './host-node.js';
import { hostOf } from './host-of.js';

/** The values of the node option `copies`, which turns replication on. */
export type Copies = 2 | 3;

/** The replication factor of a node (its option `copies`): the default of all that it defines or holds. Without it, each feature keeps its own default. */
export function copiesOf(node: Pick<HostNode, 'parts'>): Copies | undefined {
  const copies = readField(hostOf(node).options, 'copies');
  return copies === 2 || copies === 3 ? copies : undefined;
}
