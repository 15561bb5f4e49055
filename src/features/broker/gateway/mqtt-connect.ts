import type { IConnectPacket } from 'mqtt-packet';
import type { TransportMessage } from '../../devices/api/device.js';
import type { SessionWill } from '../../devices/api/session-owner.js';
import {
  isCleanText,
  isPublishTopic,
  type MqttVersion,
  payloadToBytes,
  propertiesToHeaders,
  toQos,
} from './mqtt-packets.js';
import type { MqttReason } from './mqtt-reasons.js';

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

/**
 * Finds an unsupported protocol version in the bytes of a first packet. The parser would call such a packet malformed, but the client must get an
 * answer (MQTT 3.1.1, 3.1.2.2; MQTT 5, 3.1.2.2). Returns `undefined` for a supported version.
 */
export function findVersionRefusal(packet: Uint8Array): ConnectVerdict | undefined {
  let at = 1;
  while (at < 4 && (packet[at] ?? 0) >= 0x80) at += 1;
  at += 1;
  const length = (packet[at] ?? 0) * 0x100 + (packet[at + 1] ?? 0);
  const name = String.fromCharCode(...packet.subarray(at + 2, at + 2 + Math.min(length, 8)));
  const level = packet[at + 2 + length];
  if (level === undefined || (name !== 'MQTT' && name !== 'MQIsdp')) return undefined;
  if (name === 'MQTT' && (level === 4 || level === 5)) return undefined;
  return {
    kind: 'refused',
    version: name === 'MQTT' && level > 5 && level < 0x80 ? 5 : 4,
    reason: 'version-unsupported',
  };
}

/** Checks a parsed CONNECT by itself, without the state of the server (MQTT 3.1.1 and 5, section 3.1). */
export function judgeConnect(packet: IConnectPacket): ConnectVerdict {
  const version: MqttVersion = packet.protocolVersion === 5 ? 5 : 4;
  const refuse = (reason: MqttReason): ConnectVerdict => ({ kind: 'refused', version, reason });
  if (!isWellFormed(packet, version)) return { kind: 'malformed' };
  const reason = findConnectFault(packet, version);
  if (reason !== undefined) return refuse(reason);
  const { receiveMaximum, maximumPacketSize } = packet.properties ?? {};
  const receiveMax = readMaximum(receiveMaximum, 65_535);
  const packetBytesMax = readMaximum(maximumPacketSize, 0xffff_ffff);
  if (receiveMax === undefined || packetBytesMax === undefined) return refuse('protocol-error');
  const will = readWill(packet);
  if (will === 'invalid') return version === 5 ? refuse('topic-invalid') : { kind: 'malformed' };
  const { clientId, username: user, keepalive = 0, clean: cleanStart = false } = packet;
  return {
    kind: 'request',
    request: {
      version,
      clientId,
      user,
      // A copy, because authentication can take longer than the bytes are valid.
      password: packet.password === undefined ? undefined : Uint8Array.from(packet.password),
      keepAliveMs: keepalive * 1000,
      cleanStart,
      sessionExpiryMs: readExpiryMs(packet, version),
      will,
      receiveMax,
      packetBytesMax,
    },
  };
}

function isWellFormed(packet: IConnectPacket, version: MqttVersion): boolean {
  const { username, password } = packet;
  // MQTT 3.1.1, 3.1.2.9: no password without a user name.
  if (version === 4 && password !== undefined && username === undefined) return false;
  return username === undefined || isCleanText(username);
}

function findConnectFault(packet: IConnectPacket, version: MqttVersion): MqttReason | undefined {
  const { clientId, clean, properties } = packet;
  if (properties?.authenticationMethod !== undefined) return 'auth-method';
  if (!isClientId(clientId)) return 'client-id-invalid';
  // MQTT 3.1.1, 3.1.3.1: a client without an id cannot have a stored session.
  return version === 4 && clientId === '' && clean !== true ? 'client-id-invalid' : undefined;
}

/** MQTT asks servers to accept 23 characters. Real client ids are longer. */
const clientIdLengthMax = 256;

function isClientId(clientId: string): boolean {
  return clientId.length <= clientIdLengthMax && isCleanText(clientId);
}

/** An MQTT 3.1.1 session without the clean flag is kept for ever; in MQTT 5 the client says for how long. */
function readExpiryMs({ clean, properties }: IConnectPacket, version: MqttVersion): number {
  if (version === 4) return clean === true ? 0 : Number.POSITIVE_INFINITY;
  const seconds: unknown = properties?.sessionExpiryInterval ?? 0;
  if (typeof seconds !== 'number' || seconds < 0) return 0;
  return seconds === 0xffff_ffff ? Number.POSITIVE_INFINITY : seconds * 1000;
}

function readWill({ will }: IConnectPacket): SessionWill | undefined | 'invalid' {
  if (will === undefined) return undefined;
  const qos = toQos(will.qos ?? 0);
  if (qos === undefined || !isPublishTopic(will.topic)) return 'invalid';
  const message: TransportMessage = {
    topic: will.topic,
    payload: Uint8Array.from(payloadToBytes(will.payload)),
    qos,
    retain: will.retain === true,
    headers: propertiesToHeaders(will.properties?.userProperties).headers,
  };
  return { message, delayMs: (will.properties?.willDelayInterval ?? 0) * 1000 };
}

/** The parser returns -1 for an incomplete number and a list for a repeated one. Returns `undefined` for both. */
function readMaximum(value: unknown, max: number): number | undefined {
  if (value === undefined) return max;
  return typeof value === 'number' && value >= 1 && value <= max ? value : undefined;
}
