import { type Address, findAddress } from '../../core/address.js';
import { ClusterError } from '../../core/errors.js';
import { type MqttOptions, resolveMqttOptions } from './gateway/mqtt-options.js';
import type { DeviceProtocol } from '../devices/api/device.js';
import type { HostNode } from '../../host/host-node.js';
import { type CreateComponent, type GatewayOptions, GatewayOnNode, type NodeGateway } from '../devices/api/gateway.js';
import { checkMqttGatewayOptions } from '../../config/option-kinds.js';
import { checkRunning } from '../../host/running-node.js';

/** How a node connects MQTT devices. */
export interface MqttGatewayOptions extends Omit<MqttOptions, 'listen'>, GatewayOptions {
  /** `host:port` to listen on. Port 0 takes any free port. @defaultValue 127.0.0.1:1883 */
  readonly listen?: string;
  /** Translates between the messages of the devices and those of the bus. @defaultValue JSON, see docs/guide/device-to-rule.md */
  readonly protocol?: DeviceProtocol;
}

/** The MQTT devices of one node. */
export type MqttGateway = NodeGateway;

/** Connects MQTT devices to a running node. Throws `invalid-options`, `insecure-address`, `not-started` or `stopped`. */
export function createMqttGateway(node: HostNode, options: MqttGatewayOptions = {}): MqttGateway {
  checkRunning(node);
  checkMqttGatewayOptions(options);
  const { listen: text = '127.0.0.1:1883', ...rest } = options;
  const listen = toMqttAddress(text);
  // Checked here as well, so that the caller gets the error at once and not from `start`.
  resolveMqttOptions({ ...rest, listen });
  const component: CreateComponent = async ({ clock, random, logger, deviceConnections: connections }) => {
    // The MQTT parser is loaded only by nodes with MQTT devices.
    const { MqttServer } = await import('./gateway/mqtt-server.js');
    return new MqttServer({ connections, clock, random: random.fork('mqtt'), logger }, { ...rest, listen });
  };
  return new GatewayOnNode(node, { ...rest, component }, listen);
}

/** The address of an option `listen`. Throws `invalid-options`. */
export function toMqttAddress(text: string): Address {
  const address = /^\d+$/.test(text) ? undefined : findAddress(text, 1883);
  if (address !== undefined) return address;
  const example = /^\d+$/.test(text) ? `, such as 127.0.0.1:${text}` : '';
  throw new ClusterError('invalid-options', `option listen is ${JSON.stringify(text)}: give host:port${example}`);
}
