import type { FeatureHost } from '../../../host/feature.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { serviceOverrides, type DeviceServices, deviceServices } from '../api/device-services.ts';
import { rolloutHooksOf } from '../api/message-hold.ts';
import { loadProvisioner } from '../api/provisioning.ts';
import type { NodeDevices } from '../directory/node-devices.ts';
import type { SessionDeps } from './session-hub.ts';
import { ServiceRequestHandler } from './service-request-handler.ts';

/**
 * Connects a hub of sessions to the other features of its node: the device directory, the services that devices can call for
 * desired values, files, firmware and provisioning, and the hooks of firmware rollouts. All hubs of a node share
 * one `services` handler, and thus its request limits.
 */
export function requestHandlersOf(
  node: HostNode,
  devices: NodeDevices,
): Required<Pick<SessionDeps, 'queryDirectory' | 'services' | 'rolloutHooks'>> {
  const host = hostOf(node);
  const create = (): ServiceRequestHandler =>
    new ServiceRequestHandler({
      clock: node.parts.clock,
      bus: node.bus,
      load: () => loadServices(host),
      loadProvisioner: () => loadProvisioner(node),
      reportDrop: (device, why) => devices.host.reportDrop(device, why),
    });
  return {
    queryDirectory: (request) => devices.handleLookup(request),
    // `keep` creates the handler once per node, and caches it under this name.
    services: host.keep('answers for devices', create),
    rolloutHooks: rolloutHooksOf(node),
  };
}

/**
 * Returns the services that features have registered, followed by the overrides, which may wrap them. Later entries
 * win.
 */
async function loadServices(host: FeatureHost): Promise<readonly Partial<DeviceServices>[]> {
  const [registered, overrides] = await Promise.all([
    host.loadExtensions(deviceServices),
    host.loadExtensions(serviceOverrides),
  ]);
  const baseServices: Partial<DeviceServices> = Object.assign({}, ...registered);
  return [baseServices, ...overrides.map((override) => override(baseServices))];
}
