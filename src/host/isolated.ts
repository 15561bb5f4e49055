import { readField } from '../base/errors.ts';
import type { HostNode } from './host-node.ts';
import { hostOf } from './host-of.ts';

/**
 * Whether the node has the option `isolated`, with which it has no effect on outside systems: for example, HTTP
 * requests and mail from rules fail, and broker and listener resources do not start.
 */
export function isIsolated(node: Pick<HostNode, 'parts'>): boolean {
  return readField(hostOf(node).options, 'isolated') === true;
}
