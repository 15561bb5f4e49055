import { having, withMethods } from '../../config/kinds.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';

/** The option `node` of both sides of the transport. */
export const nodeField = having(withMethods<ClusterNode>('what createNode returned', ['start', 'stop']), {
  required: true,
});
