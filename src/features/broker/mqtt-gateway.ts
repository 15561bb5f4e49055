/**
 * The entry point of the MQTT gateway, a preset of the broker for nodes that only connect devices. It stores no
 * sessions or retained messages, and does not route messages between clients.
 */
import { type Address, findAddress } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import { forkNext } from '../../base/random.ts';
import { resolveMqttOptions } from './gateway/mqtt-options.ts';
import type { HostNode } from '../../host/host-node.ts';
import { type CreateComponent, GatewayOnNode, type NodeGateway } from '../devices/api/gateway.ts';
import { checkRunning } from '../../host/running-node.ts';
import type { Resolved } from '../../config/field.ts';
import { read } from '../../config/read.ts';
import { mqttGatewayFields, type mqttGatewayLimits, type MqttGatewayOptions } from './options.ts';
import { guessesOf } from '../../host/node-guesses.ts';
import { showDeviceListener } from '../devices/api/device-listeners.ts';
import { toListenerLogin } from './devices/shown-listeners.ts';
import { limitGuesses } from '../devices/api/limit-guesses.ts';
import { openDeviceLogin } from '../devices/api/provisioning.ts';
import { findRemoteIp, isInRange } from '../../base/ip-range.ts';
import type { HostParts } from '../../host/host-parts.ts';
import type { Connections } from '../../io/transport/connections.ts';
import { proxiesToRanges } from '../../io/transport/proxies-field.ts';
import { createProxyLayer } from '../../io/transport/proxy-layer.ts';

/** The gateway for the MQTT devices of one node. */
export type MqttGateway = NodeGateway;

/**
 * Connects MQTT devices to a running node. Throws `invalid-options`, `insecure-address`, `not-started` or `stopped`.
 */
export function createMqttGateway(node: HostNode, options: MqttGatewayOptions = {}): MqttGateway {
  checkRunning(node);
  const { listen, proxyProtocol, ...gatewayOptions } = readMqttGateway(options);
  const component: CreateComponent = async (parts) => {
    const { clock, random, logger, metrics } = parts;
    const connections =
      proxyProtocol === undefined
        ? parts.deviceConnections
        : await createProxyListener(parts, proxyProtocol, gatewayOptions);
    // The broker's code is loaded only by nodes with MQTT devices.
    const { GatewayPreset } = await import('./gateway/gateway-preset.ts');
    const checkLogin = gatewayOptions.authenticate && openDeviceLogin(node, gatewayOptions.authenticate);
    // Limit the rate of failed logins, so that passwords cannot be guessed.
    const rateLimitedLogin = checkLogin && { authenticate: limitGuesses(guessesOf(node), 'mqtt', checkLogin) };
    const { acknowledgeTimeoutMs } = gatewayOptions;
    return new GatewayPreset(
      { connections, clock, random: forkNext(random, 'mqtt'), logger, metrics, acknowledgeTimeoutMs },
      { ...gatewayOptions, ...rateLimitedLogin, listen },
    );
  };
  const login = gatewayOptions.authenticate === undefined ? 'none' : toListenerLogin(node, gatewayOptions.authenticate);
  return new GatewayOnNode(node, { ...gatewayOptions, component }, listen, ({ host, port }) =>
    showDeviceListener(
      node,
      { scheme: 'mqtt', host, port, logins: [login], needsCertificate: false },
      gatewayOptions.protocol,
    ),
  );
}

/**
 * Creates a listener that accepts only the load balancers in `proxies`, and reads their PROXY header. `unread` is the
 * node's shared limit for the send buffers of all clients.
 */
async function createProxyListener(
  { clock, logger, metrics, unread }: HostParts,
  proxies: readonly string[],
  { connectTimeoutMs, connectingMax }: Resolved<typeof mqttGatewayLimits>,
): Promise<Pick<Connections, 'listen'>> {
  const { LayeredListener } = await import('../../io/transport/layered-listener.ts');
  const ranges = proxiesToRanges(proxies);
  const layers = [createProxyLayer((remote) => ranges.some((range) => isInRange(findRemoteIp(remote), range)))];
  // Allow for `connectingMax` connections in the CONNECT phase, and the four times as many that can queue for it.
  const handshakes = { layers, handshakeMs: connectTimeoutMs, handshakesMax: 5 * connectingMax };
  return new LayeredListener({ clock, logger, metrics, unread, port: 'mqtt', ...handshakes });
}

/** Validates the options of a gateway, without opening anything. Throws `invalid-options` or `insecure-address`. */
export function readMqttGateway(
  input: MqttGatewayOptions,
): Omit<Resolved<typeof mqttGatewayFields>, 'listen'> & { readonly listen: Address } {
  const checked = read(mqttGatewayFields, input, { ownerName: 'createMqttGateway' });
  const options = { ...checked, listen: toMqttAddress(checked.listen) };
  // Validate here too, so that the caller gets the error synchronously and not from `start`.
  resolveMqttOptions(options);
  if (options.proxyProtocol !== undefined && options.authenticate === undefined && !options.insecure) {
    const why = 'with proxyProtocol other machines reach the gateway; give authenticate, or insecure: true';
    throw new ClusterError('insecure-address', why);
  }
  return options;
}

/** Parses the option `listen`. Throws `invalid-options`. */
export function toMqttAddress(text: string): Address {
  const address = /^\d+$/.test(text) ? undefined : findAddress(text, 1883);
  if (address !== undefined) return address;
  const example = /^\d+$/.test(text) ? `, such as 127.0.0.1:${text}` : '';
  throw new ClusterError('invalid-options', `option listen is ${JSON.stringify(text)}: give host:port${example}`);
}
