import type { ByteReader } from '../../../base/bytes.ts';
import { type ConnectPacket, type MqttLevel, noProperties, type WillFields } from './packets.ts';
import { isComplete, isIntact, openBody, readBinary, readString } from './read-fields.ts';
import type { PacketError } from './read-packet.ts';
import { readProperties } from './read-properties.ts';

/**
 * Result of parsing the first packet: a CONNECT, or a refusal. A refusal has the protocol level in which to respond.
 * Its `fault` is a packet error, or `version` for an unsupported protocol level.
 */
export type ConnectResult =
  | ConnectPacket
  | { readonly kind: 'refused'; readonly level: MqttLevel; readonly fault: PacketError | 'version' };

/**
 * Reads the first packet of a connection (MQTT 3.1, 3.1.1 and 5, section 3.1). `lenient` tolerates harmless mistakes of
 * devices, such as trailing bytes.
 */
export function readConnect(bytes: Uint8Array, lenient = false): ConnectResult {
  // 0x10 is the first byte of a CONNECT. While the protocol level is unknown, refusals use level 4 (MQTT 3.1.1).
  if (bytes[0] !== 0x10) return refuse(4, 'malformed');
  const reader = openBody(bytes, lenient);
  const name = readString(reader);
  const levelByte = reader.u8();
  if (!isIntact(reader) || (name !== 'MQTT' && name !== 'MQIsdp')) return refuse(4, 'malformed');
  const level = findLevel(name, levelByte);
  // A client of a later protocol version can be expected to understand an MQTT 5 CONNACK.
  if (level === undefined) return refuse(name === 'MQTT' && levelByte > 5 && levelByte < 0x80 ? 5 : 4, 'version');
  const packet = readBody(reader, level);
  if (typeof packet === 'string') return refuse(level, packet);
  return levelByte === level ? packet : { ...packet, isBridge: true };
}

function refuse(level: MqttLevel, error: PacketError | 'version'): ConnectResult {
  return { kind: 'refused', level, fault: error };
}

/**
 * Returns the protocol level, if it is supported. Levels 3 and 4 may have the highest bit set, as mosquitto bridges do.
 */
function findLevel(name: string, levelByte: number): MqttLevel | undefined {
  const level = levelByte & 0x7f;
  if (name === 'MQIsdp') return level === 3 ? 3 : undefined;
  if (level === 4) return 4;
  return levelByte === 5 ? 5 : undefined;
}

function readBody(reader: ByteReader, level: MqttLevel): ConnectPacket | PacketError {
  // The flags are: 0x80 user name, 0x40 password, 0x20 will retain, 0x18 will QoS, 4 will, 2 clean start, 1 reserved.
  const flags = reader.u8();
  const keepAlive = reader.u16();
  if (!isIntact(reader) || !areFlagsValid(flags, level)) return 'malformed';
  const properties = level === 5 ? readProperties(reader, 'connect') : noProperties;
  if (typeof properties === 'string') return properties;
  if (properties.authData !== undefined && properties.authMethod === undefined) return 'protocol-error';
  const clientId = readString(reader);
  const will = (flags & 4) === 0 ? undefined : readWill(reader, flags, level);
  if (typeof will === 'string') return will;
  const user = (flags & 0x80) === 0 ? undefined : readString(reader);
  const password = (flags & 0x40) === 0 ? undefined : readBinary(reader);
  if (!isComplete(reader)) return 'malformed';
  return {
    kind: 'connect',
    level,
    cleanStart: (flags & 2) !== 0,
    keepAlive,
    clientId,
    will,
    user,
    password,
    properties,
  };
}

/**
 * Checks the connect flags (3.1.2). Rejects the reserved bit, will QoS 3, will flags without a will, and before MQTT 5
 * a password without a user name.
 */
function areFlagsValid(flags: number, level: MqttLevel): boolean {
  if ((flags & 1) !== 0 || (flags & 0x18) === 0x18) return false;
  if ((flags & 4) === 0 && (flags & 0x38) !== 0) return false;
  return level === 5 || (flags & 0xc0) !== 0x40;
}

function readWill(reader: ByteReader, flags: number, level: MqttLevel): WillFields | PacketError {
  const properties = level === 5 ? readProperties(reader, 'will') : noProperties;
  if (typeof properties === 'string') return properties;
  const topic = readString(reader);
  const payload = readBinary(reader);
  const bits = (flags >> 3) & 3;
  return { topic, payload, qos: bits === 0 ? 0 : bits === 1 ? 1 : 2, retain: (flags & 0x20) !== 0, properties };
}
