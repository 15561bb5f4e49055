import type { IConnackPacket } from 'mqtt-packet';
import type { SessionGrant } from '../../devices/api/session-owner.js';
import type { ConnectRequest } from './mqtt-connect.js';
import type { ResolvedMqttOptions } from './mqtt-options.js';

/** The CONNACK of an admitted client. MQTT 5 clients learn here what they may use (3.2.2.3). */
export function createConnack(
  request: ConnectRequest,
  grant: SessionGrant,
  options: ResolvedMqttOptions,
): IConnackPacket {
  const { sessionPresent = false, sessionExpiryMs = 0, features, clientId } = grant;
  if (request.version === 4) return { cmd: 'connack', sessionPresent, returnCode: 0 };
  const keepAliveMs = keepAliveOf(request, options);
  return {
    cmd: 'connack',
    sessionPresent,
    reasonCode: 0,
    properties: {
      sessionExpiryInterval: Math.min(0xffff_ffff, Math.ceil(sessionExpiryMs / 1000)),
      receiveMaximum: options.inFlightMax,
      retainAvailable: features.retain,
      maximumPacketSize: options.packetBytesMax + packetHeaderBytesMax,
      topicAliasMaximum: 0,
      wildcardSubscriptionAvailable: true,
      subscriptionIdentifiersAvailable: false,
      sharedSubscriptionAvailable: features.sharedSubscriptions,
      ...(request.clientId === '' ? { assignedClientIdentifier: clientId } : {}),
      ...(keepAliveMs === request.keepAliveMs ? {} : { serverKeepAlive: keepAliveMs / 1000 }),
    },
  };
}

/** The longest silence of a client: one and a half keep-alive periods (MQTT 3.1.1 and 5, 3.1.2.10). */
export function silenceMaxOf(request: ConnectRequest, options: ResolvedMqttOptions): number {
  const keepAliveMs = keepAliveOf(request, options);
  return keepAliveMs === 0 ? options.idleMs : keepAliveMs * 1.5;
}

/** The server can choose the keep-alive period in MQTT 5 (3.2.2.3.14), but not in MQTT 3.1.1. */
function keepAliveOf({ version, keepAliveMs }: ConnectRequest, { keepAliveMaxMs }: ResolvedMqttOptions): number {
  if (version === 4) return keepAliveMs;
  const maxMs = Math.min(65_535_000, Math.max(1000, Math.floor(keepAliveMaxMs / 1000) * 1000));
  return keepAliveMs === 0 ? maxMs : Math.min(keepAliveMs, maxMs);
}

/** The Maximum Packet Size of MQTT includes the header; our limit does not. */
const packetHeaderBytesMax = 5;
