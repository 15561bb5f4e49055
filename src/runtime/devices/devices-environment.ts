import type { NodeDevices } from '../../device/directory/node-devices.js';
import type { Products } from '../../spi/product.js';
import type { Secrets } from '../../spi/secrets.js';
import type { ClusterNode } from '../cluster-node.js';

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
