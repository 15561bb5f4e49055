import type { ResourceKind } from '../../spi/resource-kind.js';
import type { ClusterNode } from '../cluster-node.js';
import type { ResourceOptions } from '../resources/resource-options.js';

/** The kind `listener`. Its fields are the options of `startListener`. */
export function createDeviceListenerKind(node: ClusterNode, resources: ResourceOptions): ResourceKind {
  return {
    stage: 'listener',
    check: async (document) => (await import('./listener-resource.js')).checkListener(node, resources, document),
    start: async (document) => (await import('./listener-resource.js')).runListener(node, resources, document),
  };
}
