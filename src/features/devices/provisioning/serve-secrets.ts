import { ClusterError } from '../../../base/errors.js';
import type { HostNode } from '../../../host/host-node.js';
import { deviceRevocationsOf } from '../api/directory.js';
import { matches } from '../directory/device-info.js';
import { checkFilter } from '../directory/device-lists.js';
import type { NodeDevices } from '../directory/node-devices.js';
import { secretsContract } from './secret-operations.js';

/**
 * Registers the RPC service that rotates the secrets of devices and products. After a rotation, the old secret stays
 * valid for an overlap. When that ends, this node revokes the device's logins that used it, and spares those with a
 * newer secret.
 */
export function serveSecrets(node: HostNode, devices: NodeDevices): void {
  devices.host.overlaps.onEnd = ({ device, sinceMs }) =>
    deviceRevocationsOf(node).revoke(device, {
      why: 'its old secret has ended',
      keepsSessions: true,
      sparesSinceMs: sinceMs,
    });
  node.rpc.register(
    secretsContract,
    {
      rotate: async ({ device, scope, ...options }) => {
        // `scope` lists the devices that the caller's account may use. It is undefined for an unrestricted caller.
        checkFilter({ scope });
        if (scope === undefined || matches({ scope }, await devices.get(device))) {
          return devices.rotate(device, options);
        }
        throw new ClusterError(
          'unauthorized',
          `the account may not use device ${device}: add it to devices in its role`,
        );
      },
      rotateProduct: ({ product, ...options }) => devices.rotateProduct(product, options),
    },
    { id: 'node' },
  );
}
