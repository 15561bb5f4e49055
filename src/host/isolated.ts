import { readField } from '../base/errors.js';
import type { HostNode } from './host-node.js';
import { hostOf } from './host-of.js';

/** The option `isolated` of a node. */
export function isIsolated(node: Pick<HostNode, 'parts'>): boolean {
  return readField(hostOf(node).options, 'isolated') === true;
}
