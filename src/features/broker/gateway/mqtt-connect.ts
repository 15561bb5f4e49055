import type { TransportMessage } from '../../devices/api/device.js';
import type { SessionWill } from '../../devices/api/session-owner.js';
import { isCleanText, isPublishTopic, type MqttVersion, propertiesToHeaders } from './mqtt-packets.js';
import type { MqttReason } from './mqtt-reasons.js';
import type { ConnectPacket } from '../../../io/mqtt/machine/packets.js';
import { type ConnectResult, readConnect } from '../../../io/mqtt/machine/read-connect.js';

/** The contents of a CONNECT, checked and copied. */
export interface ConnectRequest {
  readonly version: MqttVersion;
  /** Empty if the server must assign one. */
  readonly clientId: string;
  readonly user: string | undefined;
  readonly password: Uint8Array | undefined;
  /** 0: the client sends nothing to keep the connection alive. */
  readonly keepAliveMs: number;
  readonly cleanStart: boolean;
  readonly sessionExpiryMs: number;
  readonly will: SessionWill | undefined;
  /** Messages that the client accepts without having acknowledged earlier ones. */
  readonly receiveMax: number;
  /** The largest packet that the client accepts. */
  readonly packetBytesMax: number;
}

/** The result of checking a CONNECT. A `refused` one is answered in the given version, a malformed one is not answered. */
export type ConnectVerdict =
  | { readonly kind: 'request'; readonly request: ConnectRequest }
  | { readonly kind: 'refused'; readonly version: MqttVersion; readonly reason: MqttReason }
  | { readonly kind: 'malformed' };

/** Reads and checks a first packet by itself, without the state of the server (MQTT 3.1.1 and 5, section 3.1). */
export function judgeConnect(bytes: Uint8Array): ConnectVerdict {
  const packet = readConnect(bytes, true);
  const version: MqttVersion = packet.level === 5 ? 5 : 4;
  const refuse = (reason: MqttReason): ConnectVerdict => ({ kind: 'refused', version, reason });
  if (isOtherVersion(packet)) return refuse('version-unsupported');
  if (packet.kind === 'refused') return packet.fault === 'malformed' ? { kind: 'malformed' } : refuse('protocol-error');
  const { clientId, user, password, keepAlive, cleanStart, properties } = packet;
  if (user !== undefined && !isCleanText(user)) return { kind: 'malformed' };
  const reason = findConnectFault(packet);
  if (reason !== undefined) return refuse(reason);
  const will = readWill(packet);
  if (will === 'invalid') return version === 5 ? refuse('topic-invalid') : { kind: 'malformed' };
  return {
    kind: 'request',
    request: {
      version,
      clientId,
      user,
      // A copy, because authentication can take longer than the bytes are valid.
      password: password === undefined ? undefined : Uint8Array.from(password),
      keepAliveMs: keepAlive * 1000,
      cleanStart,
      sessionExpiryMs: readExpiryMs(packet),
      will,
      receiveMax: properties.receiveMax ?? 65_535,
      packetBytesMax: properties.packetBytesMax ?? 0xffff_ffff,
    },
  };
}

/** Only the broker serves MQTT 3.1, and bridges of mosquitto. */
function isOtherVersion(packet: ConnectResult): boolean {
  return packet.level === 3 || (packet.kind === 'connect' ? packet.isBridge === true : packet.fault === 'version');
}

function findConnectFault({ level, clientId, cleanStart, properties }: ConnectPacket): MqttReason | undefined {
  if (properties.authMethod !== undefined) return 'auth-method';
  // MQTT 3.1.1, 3.1.3.1: a client without an id cannot have a stored session.
  if (!isClientId(clientId) || (level === 4 && clientId === '' && !cleanStart)) return 'client-id-invalid';
  return properties.receiveMax === 0 || properties.packetBytesMax === 0 ? 'protocol-error' : undefined;
}

/** MQTT asks servers to accept 23 characters. Real client ids are longer. */
const clientIdLengthMax = 256;

function isClientId(clientId: string): boolean {
  return clientId.length <= clientIdLengthMax && isCleanText(clientId);
}

/** An MQTT 3.1.1 session without the clean flag is kept for ever; in MQTT 5 the client says for how long. */
function readExpiryMs({ level, cleanStart, properties }: ConnectPacket): number {
  if (level === 4) return cleanStart ? 0 : Number.POSITIVE_INFINITY;
  const { sessionExpiry = 0 } = properties;
  return sessionExpiry === 0xffff_ffff ? Number.POSITIVE_INFINITY : sessionExpiry * 1000;
}

function readWill({ will }: ConnectPacket): SessionWill | undefined | 'invalid' {
  if (will === undefined) return undefined;
  const { topic, qos, retain, properties } = will;
  if (!isPublishTopic(topic)) return 'invalid';
  const { headers } = propertiesToHeaders(properties.userProperties);
  const message: TransportMessage = { topic, payload: Uint8Array.from(will.payload), qos, retain, headers };
  return { message, delayMs: (properties.willDelay ?? 0) * 1000 };
}
