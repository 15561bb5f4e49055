import type { ServiceHandlers } from '../../../cluster/rpc/service-types.ts';
import { readField } from '../../../base/errors.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import type { FirmwareOrder } from '../../devices/api/device-services.ts';
import { commandTopic } from '../../devices/api/device-topic.ts';
import { hubAccessOf } from '../api/hub-files.ts';
import type { hubRequestsContract } from '../edge-contract.ts';
import type { HubPort } from '../hub-port.ts';

/** Timeout of a request to the hub. It is shorter than the gateway's timeout for a device request. */
const timeoutMs = 5000;

/**
 * Relays to the hub the requests of devices for their desired values (`wanted`) and their pending firmware update (an
 * order). It runs on an edge node with a link to the hub, and serves all nodes of the edge.
 */
export function relayDeviceRequests(
  host: FeatureHost,
  port: HubPort,
): ServiceHandlers<typeof hubRequestsContract.methods> {
  return {
    wanted: async (request) => port.client.wanted(request, { timeoutMs }),
    firmware: async (request) => {
      const order = await port.client.firmware(request, { timeoutMs });
      return order && adaptOrder(host, request.device, order);
    },
  };
}

/**
 * Rewrites the order's download URL so that the device fetches the file from the edge, as is done for a firmware
 * command.
 */
async function adaptOrder(host: FeatureHost, device: string, order: FirmwareOrder): Promise<FirmwareOrder> {
  const adapted = await hubAccessOf(host).adaptRequest?.(commandTopic(nameToRef(device), 'firmware'), order);
  const url = readField(adapted?.value ?? order, 'url');
  const { url: _ofHub, ...rest } = order;
  return typeof url === 'string' ? { ...rest, url } : rest;
}
