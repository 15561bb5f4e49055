import { findTenant } from '../../../base/tenant-names.js';
import type { FeatureHost } from '../../../host/feature.js';
import { refToName } from '../../devices/api/device-names.js';
import type { OverrideServices } from '../../devices/api/device-services.js';
import type { DeviceRef } from '../../devices/api/device.js';
import { hubRequestsContract } from '../edge-contract.js';

/**
 * A device can request its desired values (`wanted`) and its pending firmware update (an order). In an edge cluster,
 * this adds those of the hub to the edge's own responses. For values the hub has priority, and for firmware the edge. A
 * request fails while the hub is unreachable, because a device that got only some of its values would reset the others.
 */
export function extend(host: FeatureHost<{ readonly edge: unknown }>): OverrideServices {
  const { rpc } = host.clusterParts;
  // The tenants of an edge are not those of its hub.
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
      const order = await edgeServices.firmware?.(device);
      if (order !== undefined || !hasHub(device)) return order;
      return (await rpc.client(hubRequestsContract).firmware({ device: refToName(device) })) ?? undefined;
    },
  });
}
