import type { ResourceKind } from '../../../host/resource-kind.js';
import type { ClusterNode } from '../../../node/cluster-node.js';
import type { ResourceOptions } from '../../../state/resources/resource-options.js';

/** The kind `listener`. Its fields are the options of `startListener`. */
export function createDeviceListenerKind(node: ClusterNode, resources: ResourceOptions): ResourceKind {
  return {
    stage: 'listener',
    check: async (document) => (await import('./listener-resource.js')).checkListener(node, resources, document),
    start: async (document) => (await import('./listener-resource.js')).runListener(node, resources, document),
  };
}
