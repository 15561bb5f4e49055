import type { SessionGrant } from '../../devices/api/session-owner.js';
import type { ConnectRequest } from './mqtt-connect.js';
import type { ResolvedMqttOptions } from './mqtt-options.js';
import type { Connack } from '../../../io/mqtt/machine/write-packet.js';

/** The CONNACK of an admitted client. MQTT 5 clients learn here what they may use (3.2.2.3). */
export function createConnack(request: ConnectRequest, grant: SessionGrant, options: ResolvedMqttOptions): Connack {
  const { sessionPresent = false, sessionExpiryMs = 0, features, clientId } = grant;
  const keepAliveMs = keepAliveOf(request, options);
  return {
    sessionPresent,
    code: 0,
    properties: {
      sessionExpiry: Math.min(0xffff_ffff, Math.ceil(sessionExpiryMs / 1000)),
      receiveMax: options.inFlightMax,
      retainAvailable: Number(features.retain),
      packetBytesMax: options.packetBytesMax + packetHeaderBytesMax,
      topicAliasMax: 0,
      wildcardsAvailable: 1,
      subscriptionIdsAvailable: 0,
      sharedAvailable: Number(features.sharedSubscriptions),
      ...(request.clientId === '' ? { assignedClientId: clientId } : {}),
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
