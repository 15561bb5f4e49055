import type { HostNode } from '../../../host/host-node.js';
import { checkRunning } from '../../../host/running-node.js';
import type { DeviceListenerOptions } from './options.js';
import type { DeviceListener } from './running-listener.js';
import { toBuiltInNode } from '../../../host/host-of.js';

/**
 * Connects devices to a running node by TCP, UDP, HTTP, WebSocket, CoAP, Modbus or an existing MQTT broker. Rejects
 * with `invalid-options`, `insecure-address`, `address-in-use`, `not-started` or `stopped`.
 *
 * @example
 * const listener = await startListener(node, { listen: 'http://127.0.0.1:8080' });
 */
export async function startListener(node: HostNode, options: DeviceListenerOptions): Promise<DeviceListener> {
  checkRunning(node);
  const { RunningListener } = await import('./running-listener.js');
  return RunningListener.start(toBuiltInNode(node), options);
}
