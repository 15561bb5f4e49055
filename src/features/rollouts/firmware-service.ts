import type { FeatureHost } from '../../host/feature.ts';
import { callWire } from '../../host/operations/call-nodes.ts';
import { refToName } from '../devices/api/device-names.ts';
import type { DeviceServices } from '../devices/api/device-services.ts';
import { rolloutsRef } from './rollouts-ref.ts';
import { leaderWaitMs, memberWires } from './wires.ts';

/**
 * The rollouts' implementation of the extension point `deviceServices`.
 * It lets any node serve a device that requests its update order, the description of the firmware that it should
 * install.
 *
 * If the device's product has a rollout, the request goes to this node's rollout service, which forwards it to the node
 * that leads the rollouts.
 */
export function createExtension(host: FeatureHost): Pick<DeviceServices, 'firmware'> {
  return {
    firmware: async (device) => {
      const documents = host.find(rolloutsRef)?.documents.values() ?? [];
      if (![...documents].some(({ product }) => product === device.product)) return undefined;
      const options = { node: host.name, timeoutMs: leaderWaitMs };
      return (await callWire(host.rpc, memberWires.order, { device: refToName(device) }, options)) ?? undefined;
    },
  };
}
