/**
 * Encodes the packets that an MQTT client sends, and parses those that a server sends back. `level` is the protocol
 * level: 3 is MQTT 3.1, 4 is MQTT 3.1.1, and 5 is MQTT 5.
 */

import { ByteReader, ByteWriter } from '../../../../base/bytes.ts';
import { utf8Length } from '../../../../base/text.ts';
import {
  type ClientPacket,
  type ConnectPacket,
  type MqttLevel,
  noProperties,
  type Properties,
  type SubscribeFilter,
  type UserProperty,
} from '../packets.ts';
import { isIntact, openBody } from '../read-fields.ts';
import { type PacketError, readPacket } from '../read-packet.ts';
import { readProperties } from '../read-properties.ts';
import { type Connack, frame, variableIntegerLength, writeProperties, writeString } from '../write-packet.ts';

/** The fields of the client's CONNECT packet. */
export type ClientLogin = Omit<ConnectPacket, 'kind'>;

/** A message that a client publishes. */
export interface ClientMessage {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly qos: 0 | 1;
  readonly retain: boolean;
  /** MQTT 5 properties. Their encoding is cached by object identity, so reuse the object across messages. */
  readonly properties?: Properties | undefined;
  /** An additional user property that differs per message, and is therefore not part of the cached `properties`. */
  readonly extraUserProperty?: UserProperty | undefined;
}

type ServerPacket =
  | ClientPacket
  | (Connack & { readonly kind: 'connack' })
  | { readonly kind: 'suback'; readonly packetId: number; readonly codes: readonly number[] }
  | { readonly kind: 'pingresp' };

/** Parses one complete packet from a server. */
export function readServerPacket(bytes: Uint8Array, level: MqttLevel): ServerPacket | PacketError {
  const head = bytes[0];
  // The first byte is the packet type: 0xd0 is PINGRESP, 0x20 is CONNACK, and 0x90 is SUBACK. All other packets have
  // the same format in both directions.
  if (head === 0xd0) return { kind: 'pingresp' };
  if (head !== 0x20 && head !== 0x90) return readPacket(bytes, level);
  const reader = openBody(bytes);
  // In a SUBACK these two bytes are the packet identifier, and in a CONNACK the flags and the reason code.
  const firstWord = reader.u16();
  const propertyContext = head === 0x20 ? 'connack' : 'acknowledge';
  // An older server refuses MQTT 5 with a CONNACK in its own format, which has no properties.
  const properties = level === 5 && reader.remaining > 0 ? readProperties(reader, propertyContext) : noProperties;
  if (typeof properties === 'string') return properties;
  if (!isIntact(reader)) return 'malformed';
  if (head === 0x90) return { kind: 'suback', packetId: firstWord, codes: [...reader.rest()] };
  return { kind: 'connack', sessionPresent: (firstWord & 0x100) !== 0, code: firstWord & 0xff, properties };
}

export function writeConnect(login: ClientLogin): Uint8Array {
  const { level, will, user, password } = login;
  return frame(0x10, (writer) => {
    writeString(writer, level === 3 ? 'MQIsdp' : 'MQTT');
    writer.u8(level | (login.isBridge === true ? 0x80 : 0));
    writer.u8(connectFlags(login));
    writer.u16(login.keepAlive);
    if (level === 5) writeProperties(writer, login.properties);
    writeString(writer, login.clientId);
    if (will !== undefined) {
      if (level === 5) writeProperties(writer, will.properties);
      writeString(writer, will.topic);
      writeBinary(writer, will.payload);
    }
    if (user !== undefined) writeString(writer, user);
    if (password !== undefined) writeBinary(writer, password);
  });
}

function connectFlags({ will, user, password, cleanStart }: ClientLogin): number {
  const willFlags = will === undefined ? 0 : 4 | (will.qos << 3) | (will.retain ? 0x20 : 0);
  return willFlags | (cleanStart ? 2 : 0) | (password === undefined ? 0 : 0x40) | (user === undefined ? 0 : 0x80);
}

function writeBinary(writer: ByteWriter, bytes: Uint8Array): void {
  writer.u16(bytes.length);
  writer.bytes(bytes);
}

export function writeSubscribe(level: MqttLevel, packetId: number, filters: readonly SubscribeFilter[]): Uint8Array {
  return frame(0x82, (writer) => {
    writer.u16(packetId);
    if (level === 5) writer.u8(0);
    for (const { filter, qos, noLocal, retainAsPublished, retainHandling } of filters) {
      writeString(writer, filter);
      writer.u8(level < 5 ? qos : qos | (noLocal ? 4 : 0) | (retainAsPublished ? 8 : 0) | (retainHandling << 4));
    }
  });
}

/** Scratch buffer for the part of a PUBLISH between the fixed header and the payload. */
const fields = new ByteWriter();
const writtenProperties = new WeakMap<Properties, Uint8Array>();

/**
 * Appends a PUBLISH to `output`. A `packetId` of 0 means QoS 0. Returns false, and appends nothing, if the packet is
 * larger than the server has allowed in its CONNACK.
 */
export function addPublish(
  output: ByteWriter,
  message: ClientMessage,
  packetId: number,
  server: { readonly level: MqttLevel; readonly connackProperties: Properties },
): boolean {
  fields.reset();
  writeString(fields, message.topic);
  if (packetId > 0) fields.u16(packetId);
  if (server.level === 5) addProperties(message);
  const length = fields.length + message.payload.length;
  const { packetBytesMax = 0x0fff_ffff, retainAvailable } = server.connackProperties;
  if (1 + variableIntegerLength(length) + length > packetBytesMax) return false;
  output.u8(0x30 | (packetId > 0 ? 2 : 0) | (message.retain && retainAvailable !== 0 ? 1 : 0));
  output.varint(length);
  output.range(fields.buffer, 0, fields.length);
  output.bytes(message.payload);
  return true;
}

function addProperties({ properties = noProperties, extraUserProperty }: ClientMessage): void {
  const bytes = writtenProperties.get(properties) ?? propertiesToBytes(properties);
  // A user property takes 5 bytes besides its strings: its identifier (0x26) and two lengths.
  fields.varint(
    bytes.length +
      (extraUserProperty === undefined ? 0 : 5 + utf8Length(extraUserProperty[0]) + utf8Length(extraUserProperty[1])),
  );
  fields.bytes(bytes);
  if (extraUserProperty !== undefined) {
    fields.u8(0x26);
    writeString(fields, extraUserProperty[0]);
    writeString(fields, extraUserProperty[1]);
  }
}

/** Encodes properties without their length prefix, and caches the result. */
function propertiesToBytes(properties: Properties): Uint8Array {
  const packet = new ByteWriter(64);
  writeProperties(packet, properties);
  const bytes = new ByteReader(packet.view()).block(packet.length);
  writtenProperties.set(properties, bytes);
  return bytes;
}

const reasons: Readonly<Record<number, string>> = {
  1: 'it does not speak this version of MQTT',
  2: 'the client id is not allowed',
  3: 'it is unavailable',
  4: 'wrong user name or password',
  5: 'not authorized',
  0x84: 'it does not speak this version of MQTT',
  0x85: 'the client id is not allowed',
  0x86: 'wrong user name or password',
  0x87: 'not authorized',
  0x88: 'it is unavailable',
  0x89: 'it is busy',
  0x8b: 'it shuts down',
  0x8e: 'another client has the same client id',
  0x90: 'the topic is not allowed',
  0x95: 'the packet is too large',
  0x97: 'a quota is exceeded',
};

/** Describes a server's MQTT 5 reason code or MQTT 3.1.1 return code. */
export function describeServerCode(code: number): string {
  return `${reasons[code] ?? 'refused'} (code 0x${code.toString(16)})`;
}
