import type { HostNode } from '../../../host/host-node.js';
import { hostOf } from '../../../host/host-of.js';
import { deviceServices } from '../api/device-services.js';
import { loadProvisioner } from '../api/provisioning.js';
import type { NodeDevices } from '../directory/node-devices.js';
import type { GatewayDeps } from './device-gateway.js';
import { ServiceAnswers } from './service-answers.js';

/** How a gateway answers its protocol. All gateways of a node share the limits for questions. */
export function answersOf(node: HostNode, devices: NodeDevices): Required<Pick<GatewayDeps, 'ask' | 'services'>> {
  const host = hostOf(node);
  const create = (): ServiceAnswers =>
    new ServiceAnswers({
      clock: node.parts.clock,
      load: () => host.loadExtensions(deviceServices),
      loadProvisioner: () => loadProvisioner(node),
      reportDrop: (device, why) => devices.host.reportDrop(device, why),
    });
  return { ask: (question) => devices.answer(question), services: host.keep('answers for devices', create) };
}
