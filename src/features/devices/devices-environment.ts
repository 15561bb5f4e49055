import type { NodeDevices } from './directory/node-devices.js';
import type { Products } from './api/product.js';
import type { Secrets } from '../../core/secrets.js';
import type { ClusterNode } from '../../node/cluster-node.js';

/** See `startDevices`. */
export type StartDevices = (
  node: ClusterNode,
  given: { readonly secrets: Secrets; readonly products: Products },
) => Promise<NodeDevices>;

/** What the device directory takes from the environment of its node. */
export interface DevicesEnvironment {
  readonly secrets: Secrets;
  readonly modules?: { readonly startDevices: StartDevices };
}
