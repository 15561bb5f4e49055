import { lstat, unlink } from 'node:fs/promises';
import { type Address, addressToText, findAddress, isLoopbackHost } from '../../base/address.ts';
import { readField } from '../../base/errors.ts';
import { findRemoteIp, isInRange } from '../../base/ip-range.ts';
import { MqttServer } from './gateway/mqtt-server.ts';
import type { Connections } from '../../io/transport/connections.ts';
import type { PacketOwner } from '../../io/mqtt/packet-owner.ts';
import { type Layer, LayeredListener } from '../../io/transport/layered-listener.ts';
import { createProxyLayer } from '../../io/transport/proxy-layer.ts';
import { TlsLayer } from '../../io/transport/tls-layer.ts';
import { CounterMetrics } from '../../io/metrics/counter-metrics.ts';
import type { HostParts } from '../../host/host-parts.ts';
import { createAdmissionLayer } from './admission/admission-layer.ts';
import type { LoginQueue } from './admission/login-queue.ts';
import type { BrokerListener, BrokerSettings } from './broker-settings.ts';
import { listenerToUrl, type MqttTls } from './listener-options.ts';
import type { WatchedFiles } from '../../io/nodejs/watched-files.ts';
import { watchCertificates } from '../../io/tls/certificates.ts';
import { clientCertificates } from '../../io/tls/tls-options.ts';
import { networkMetrics } from '../devices/api/gateway-metrics.ts';

export interface ListenerDeps {
  readonly parts: HostParts;
  readonly settings: BrokerSettings;
  readonly files: WatchedFiles;
  /** Receives the CONNECT of each connection, and returns the handlers for its further packets. */
  readonly owner: PacketOwner;
  readonly logins: LoginQueue;
  readonly packetBytesMax: number;
}

/** A listener that accepts clients. */
export interface OpenListener {
  readonly scheme: string;
  readonly address: Address;
  readonly url: string;
  /** The `host:port` to which other nodes can redirect clients. Undefined if none is known. */
  readonly advertised: string | undefined;
  /** Stops accepting connections, and leaves the existing ones open. */
  readonly closePort: () => Promise<void>;
  readonly stop: () => Promise<void>;
}

/**
 * Starts one listener of a broker, that is, one address on which it accepts MQTT clients. Depending on the options, a
 * connection first passes through _layers_ for the PROXY protocol, TLS and WebSocket, in that order. Rejects with
 * `address-in-use`, `unavailable` or `invalid-options`.
 */
export async function openListener(listener: BrokerListener, deps: ListenerDeps): Promise<OpenListener> {
  const { parts, settings, packetBytesMax } = deps;
  // `unread` is the node's shared limit for the send buffers of all clients.
  const { clock, logger, metrics, deviceConnections, unread } = parts;
  const { clientsMax, connectingMax, connectTimeoutMs, bufferedBytesMax, connectBytesMax } = settings.options;
  const { scheme } = listener;
  const layers = await createLayers(listener, deps);
  // Allow for `connectingMax` connections in the CONNECT phase, and the four times as many that can queue for it.
  const handshakes = { layers, handshakeMs: connectTimeoutMs, handshakesMax: 5 * connectingMax };
  const layered = new LayeredListener({ clock, logger, metrics, unread, port: 'mqtt', ...handshakes });
  const limits = { clientsMax, connectingMax, connectTimeoutMs, packetBytesMax, bufferedBytesMax, connectBytesMax };
  const server = new MqttServer(
    {
      connections: layers.length === 0 ? deviceConnections : layered,
      clock,
      logger,
      metrics,
      scheme,
    },
    // The address was already checked with the broker's options.
    { listen: listener.address, insecure: true, ...limits },
  );
  if (scheme === 'unix') await removeDeadSocket(listener.address, deviceConnections);
  await server.servePackets(deps.owner);
  const address = server.local;
  const labels = { transport: scheme, address: addressToText(address) };
  const counterMetrics = new CounterMetrics(parts, () => {
    const { connections, clients, ...counters } = server.counters;
    const events = { ...counters, handshakesFailed: layered.failed };
    return [
      networkMetrics.events.reading(events, labels),
      networkMetrics.connections.reading(connections, labels),
      networkMetrics.clients.reading(clients, labels),
    ];
  });
  // Clients cannot be redirected to a wildcard address, a Unix socket, or a port that only load balancers may use.
  const isReachable = !/^(?:0\.0\.0\.0|::|\/.*)$/.test(address.host) && listener.proxies === undefined;
  const advertised = listener.advertise ?? (isReachable ? labels.address : undefined);
  const stop = (): Promise<void> => server.stop().finally(() => counterMetrics.stop());
  return {
    scheme,
    address,
    url: listenerToUrl(listener, address),
    advertised,
    closePort: () => server.closePort(),
    stop,
  };
}

async function createLayers(listener: BrokerListener, deps: ListenerDeps): Promise<Layer[]> {
  const { packetBytesMax } = deps;
  const { scheme, proxies, tls, path, origins } = listener;
  const layers: Layer[] = [];
  if (proxies !== undefined) {
    layers.push(
      createProxyLayer(
        (remote) => scheme === 'unix' || proxies.some((range) => isInRange(findRemoteIp(remote), range)),
      ),
    );
  }
  if (tls !== undefined) {
    // The admission layer makes new connections wait before their TLS handshake while the broker is busy with logins.
    const admission = createAdmissionLayer(deps.parts.clock, deps.logins, deps.settings.options.connectTimeoutMs);
    layers.push(admission, await createTlsLayer(tls, deps));
  }
  if (!scheme.startsWith('ws')) return layers;
  const { createWebSocketLayer } = await import('../../io/transport/websocket-layer.ts');
  // Any web page that the user opens can reach a loopback address, so a local-only listener accepts only local origins
  // by default.
  const allowsOrigin = (origin: string): boolean =>
    origins?.includes(origin) ??
    (!listener.access.isLocalOnly || isLoopbackHost(findAddress(origin.replace(/^\w+:\/\//, ''), 0)?.host ?? ''));
  // One frame can carry several packets.
  const frameBytesMax = packetBytesMax + 1_048_576;
  const options = { protocols: ['mqtt', 'mqttv3.1'], path, allowsOrigin, frameBytesMax };
  return [...layers, createWebSocketLayer(deps.parts.clock, options)];
}

async function createTlsLayer(tls: MqttTls, { files, parts }: ListenerDeps): Promise<Layer> {
  const tlsLayer = new TlsLayer(clientCertificates(tls), parts.clock);
  await watchCertificates(files, tls, (certificates) => tlsLayer.use(certificates));
  return tlsLayer.layer;
}

/** Removes the Unix socket file that a killed process has left behind. */
async function removeDeadSocket(address: Address, connections: Connections): Promise<void> {
  const [file] = await Promise.allSettled([lstat(address.host)]);
  if (file.status === 'rejected' || !file.value.isSocket()) return;
  const [dial] = await Promise.allSettled([connections.dial(address, { timeoutMs: 1000 })]);
  if (dial.status === 'fulfilled') dial.value.destroy();
  else if (readField(dial.reason, 'details') === 'refused') await unlink(address.host);
}
