import { ClusterError } from '../../../base/errors.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { deviceRevocationsOf } from '../api/directory.ts';
import { matches } from '../directory/device-info.ts';
import { checkFilter } from '../directory/device-lists.ts';
import type { NodeDevices } from '../directory/node-devices.ts';
import { secretsContract } from './secret-operations.ts';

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
