import { findTenant } from '../../../base/tenant-names.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { refToName } from '../../devices/api/device-names.ts';
import type { OverrideServices } from '../../devices/api/device-services.ts';
import type { DeviceRef } from '../../devices/api/device.ts';
import { hubRequestsContract } from '../edge-contract.ts';

/**
 * A device can request its desired values (the method `wanted`) and its pending firmware update. If the device is
 * connected to an edge, a cluster at a remote site, both the edge and its central hub may have such data. This wraps
 * the services of the edge, so that they also query the hub.
 *
 * Desired values are merged, and those of the hub win. The request fails while the hub is unreachable, because a device
 * that got only the edge's values would reset the others. For firmware, the hub is queried only if the edge has no
 * update.
 */
export function createExtension(host: FeatureHost<{ readonly edge: unknown }>): OverrideServices {
  const { rpc } = host.clusterParts;
  // The hub is reached through this node or through another node of the edge. It is never queried for the device of a
  // tenant, because it does not know the tenants of the edge.
  const hasHub = ({ product }: DeviceRef): boolean =>
    findTenant(product) === undefined &&
    (host.options.edge !== undefined || rpc.instances(hubRequestsContract.name).length > 0);
  return (edgeServices) => ({
    wanted: async (device) => {
      const hubRequest = hasHub(device) ? rpc.client(hubRequestsContract).wanted({ device: refToName(device) }) : null;
      const [hubState, edgeState = { version: 0, values: {} }] = await Promise.all([
        hubRequest,
        edgeServices.wanted?.(device),
      ]);
      if (hubState === null) return edgeState;
      return {
        version: Math.max(hubState.version, edgeState.version),
        values: { ...edgeState.values, ...hubState.values },
      };
    },
    firmware: async (device) => {
      const edgeUpdate = await edgeServices.firmware?.(device);
      if (edgeUpdate !== undefined || !hasHub(device)) return edgeUpdate;
      return (await rpc.client(hubRequestsContract).firmware({ device: refToName(device) })) ?? undefined;
    },
  });
}
