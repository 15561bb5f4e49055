import type { HostNode } from '../../../host/host-node.ts';
import { checkRunning } from '../../../host/running-node.ts';
import type { DeviceListenerOptions } from './options.ts';
import type { DeviceListener } from './running-listener.ts';
import { toBuiltInNode } from '../../../host/host-of.ts';

/**
 * Connects devices to a running node by TCP, UDP, HTTP, WebSocket, CoAP, Modbus or an existing MQTT broker. Rejects
 * with `invalid-options`, `insecure-address`, `address-in-use`, `not-started` or `stopped`.
 *
 * @example
 * const listener = await startListener(node, { listen: 'http://127.0.0.1:8080' });
 */
export async function startListener(node: HostNode, options: DeviceListenerOptions): Promise<DeviceListener> {
  checkRunning(node);
  const { RunningListener } = await import('./running-listener.ts');
  return RunningListener.start(toBuiltInNode(node), options);
}
