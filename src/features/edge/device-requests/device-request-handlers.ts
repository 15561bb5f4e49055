import type { Principal } from '../../../cluster/access/principal.ts';
import type { CallContext, ServiceHandlers } from '../../../cluster/rpc/service-types.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { loadOnce } from '../../../base/load-once.ts';
import { type DeviceServices, deviceServices } from '../../devices/api/device-services.ts';
import type { DeviceRef } from '../../devices/api/device.ts';
import { findCommandedDevice } from '../../devices/api/edge-states.ts';
import type { EdgeMethods } from '../edge-contract.ts';

/** Maximum number of concurrent device requests of one edge on one node. */
const openMax = 512;

/**
 * The methods of a hub by which an edge forwards the requests of its devices: for their desired values (`wanted`), and
 * for a pending firmware update. The edge learns only what a command to that device would reveal to it. The response is
 * `null` if there is nothing, or if the edge may not get commands for the device. `admit` returns the edge that is
 * calling, or throws.
 */
export function deviceRequestHandlers(
  host: FeatureHost,
  admit: (context: CallContext) => Principal,
): Pick<ServiceHandlers<EdgeMethods>, 'wanted' | 'firmware'> {
  const openRequestsByEdge = new Map<string, number>();
  const loadServices = loadOnce((): Promise<Partial<DeviceServices>> =>
    host.loadExtensions(deviceServices).then((parts) => Object.assign({}, ...parts)),
  );
  const respond = async <Result>(
    edge: Principal,
    device: DeviceRef | undefined,
    query: (services: Partial<DeviceServices>, device: DeviceRef) => Promise<Result> | undefined,
  ): Promise<NonNullable<Result> | null> => {
    if (device === undefined) return null;
    const { name } = edge;
    const count = openRequestsByEdge.get(name) ?? 0;
    if (count >= openMax) {
      throw new ClusterError('overloaded', `edge ${name} has ${openMax} open requests: try again in a few seconds`);
    }
    openRequestsByEdge.set(name, count + 1);
    try {
      return (await query(await loadServices(), device)) ?? null;
    } finally {
      const remaining = (openRequestsByEdge.get(name) ?? 1) - 1;
      if (remaining === 0) openRequestsByEdge.delete(name);
      else openRequestsByEdge.set(name, remaining);
    }
  };
  return {
    wanted: (request, context) => {
      const edge = admit(context);
      const device = findCommandedDevice(edge, readField(request, 'device'), 'write');
      return respond(edge, device, (services, target) => services.wanted?.(target));
    },
    firmware: (request, context) => {
      const edge = admit(context);
      const device = findCommandedDevice(edge, readField(request, 'device'), 'firmware');
      return respond(edge, device, (services, target) => services.firmware?.(target));
    },
  };
}
