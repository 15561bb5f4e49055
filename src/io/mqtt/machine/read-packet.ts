import { type ByteReader, emptyBytes } from '../../../base/bytes.ts';
import {
  type AcknowledgePacket,
  type ClientPacket,
  type MqttLevel,
  noProperties,
  type Properties,
  type PublishPacket,
  type Qos,
  type ReasonPacket,
  type SubscribeFilter,
} from './packets.ts';
import { isComplete, isIntact, isLenient, isUtf8, openBody, readString, readTopic } from './read-fields.ts';
import { type PropertyContext, readProperties } from './read-properties.ts';

/** Why a packet is rejected: it is `malformed` (0x81), or it is well formed but violates the protocol (0x82). */
export type PacketError = 'malformed' | 'protocol-error';

/**
 * Parses one complete MQTT packet, including its header, from a client that has logged in. Performs all checks that the
 * standard requires of a server on the packet itself. Strings are copied; payloads share memory with `bytes`. More than
 * `filtersMax` filters are a protocol error.
 *
 * `lenient` tolerates harmless mistakes of devices, such as trailing bytes.
 */
export function readPacket(
  bytes: Uint8Array,
  level: MqttLevel,
  lenient = false,
  filtersMax = 10_000,
): ClientPacket | PacketError {
  const head = bytes[0] ?? 0;
  const reader = openBody(bytes, lenient);
  if (!isIntact(reader)) return 'malformed';
  const type = head >> 4;
  if (type === 3) return readPublish(head, reader, level);
  // All other packets have fixed flags (2.1.3), except that MQTT 3.1 sets DUP on a retransmission.
  if ((head & (level === 3 ? 0x07 : 0x0f)) !== (fixedFlags[type] ?? 0)) return 'malformed';
  const acknowledge = acknowledgeKinds[type - 4];
  return acknowledge === undefined
    ? readRequest(reader, type, level, filtersMax)
    : readAcknowledgement(reader, acknowledge, level);
}

/** Required header flags by packet type, for PUBREL, SUBSCRIBE and UNSUBSCRIBE. All other types require 0. */
const fixedFlags: Readonly<Record<number, number>> = { 6: 2, 8: 2, 10: 2 };

function readRequest(
  reader: ByteReader,
  type: number,
  level: MqttLevel,
  filtersMax: number,
): ClientPacket | PacketError {
  if (type === 8) return readSubscribe(reader, level, filtersMax);
  if (type === 10) return readUnsubscribe(reader, level, filtersMax);
  if (type === 12) return isComplete(reader) ? { kind: 'pingreq' } : 'malformed';
  if (type === 14) return readReason(reader, 'disconnect', level);
  if (type === 15 && level === 5) return readReason(reader, 'auth', level);
  // Reserved types are malformed. A second CONNECT, or a packet that only servers send, is a protocol error.
  return type === 0 || type === 15 ? 'malformed' : 'protocol-error';
}

/** The packet types 4 to 7. */
const acknowledgeKinds = ['puback', 'pubrec', 'pubrel', 'pubcomp'] as const;

function readPublish(head: number, reader: ByteReader, level: MqttLevel): PublishPacket | PacketError {
  const qos = (head >> 1) & 3;
  const dup = (head & 8) !== 0;
  if (qos === 3 || (qos === 0 && dup && !isLenient(reader))) return 'malformed';
  const topic = readTopic(reader);
  const packetId = qos === 0 ? 0 : reader.u16();
  if (!isIntact(reader)) return 'malformed';
  if (qos > 0 && packetId === 0) return 'protocol-error';
  let properties = noProperties;
  if (level === 5) {
    const parsed = readProperties(reader, 'publish');
    if (typeof parsed === 'string') return parsed;
    // Only a server sends subscription identifiers (3.3.4).
    if (parsed.subscriptionIds !== undefined) return 'protocol-error';
    properties = parsed;
  }
  const payload = reader.remaining === 0 ? emptyBytes : reader.rest();
  return { kind: 'publish', topic, payload, qos: toQos(qos), dup, retain: (head & 1) === 1, packetId, properties };
}

/** Whether the payload matches its Payload Format Indicator (3.3.2.3.2). */
export function matchesPayloadFormat({ properties, payload }: Pick<PublishPacket, 'properties' | 'payload'>): boolean {
  return properties.payloadFormat !== 1 || isUtf8(payload);
}

function readAcknowledgement(
  reader: ByteReader,
  kind: AcknowledgePacket['kind'],
  level: MqttLevel,
): AcknowledgePacket | PacketError {
  const packetId = reader.u16();
  let code = 0;
  if (level === 5 && reader.remaining > 0) {
    code = reader.u8();
    const properties = readOptionalProperties(reader, 'acknowledge');
    if (typeof properties === 'string') return properties;
  }
  if (!isComplete(reader)) return 'malformed';
  return packetId === 0 && !isLenient(reader) ? 'protocol-error' : { kind, packetId, code };
}

/** Reads properties that may be omitted entirely, including their length. */
function readOptionalProperties(reader: ByteReader, context: PropertyContext): Properties | PacketError {
  return reader.remaining === 0 ? noProperties : readProperties(reader, context);
}

function readSubscribe(reader: ByteReader, level: MqttLevel, filtersMax: number): ClientPacket | PacketError {
  const packetId = reader.u16();
  const properties = level === 5 ? readProperties(reader, 'subscribe') : noProperties;
  if (typeof properties === 'string') return properties;
  const filters: SubscribeFilter[] = [];
  while (isIntact(reader) && reader.remaining > 0) {
    if (filters.length >= filtersMax) return 'protocol-error';
    const filter = readString(reader);
    const options = reader.u8();
    const error = findOptionsError(options, level);
    if (error !== undefined) return error;
    filters.push({
      filter,
      qos: toQos(options & 3),
      noLocal: (options & 4) !== 0,
      retainAsPublished: (options & 8) !== 0,
      retainHandling: toQos((options >> 4) & 3),
    });
  }
  if (!isIntact(reader)) return 'malformed';
  if (packetId === 0 || filters.length === 0) return 'protocol-error';
  return { kind: 'subscribe', packetId, filters, properties };
}

/** Validates the subscription options byte (3.8.3.1). In MQTT 3.1.1 it holds only the QoS. */
function findOptionsError(options: number, level: MqttLevel): PacketError | undefined {
  if ((options & 3) === 3 || (options & (level === 5 ? 0xc0 : 0xfc)) !== 0) return 'malformed';
  return (options & 0x30) === 0x30 ? 'protocol-error' : undefined;
}

function readUnsubscribe(reader: ByteReader, level: MqttLevel, filtersMax: number): ClientPacket | PacketError {
  const packetId = reader.u16();
  const properties = level === 5 ? readProperties(reader, 'unsubscribe') : noProperties;
  if (typeof properties === 'string') return properties;
  const filters: string[] = [];
  while (isIntact(reader) && reader.remaining > 0) {
    if (filters.length >= filtersMax) return 'protocol-error';
    filters.push(readString(reader));
  }
  if (!isIntact(reader)) return 'malformed';
  if (packetId === 0 || filters.length === 0) return 'protocol-error';
  return { kind: 'unsubscribe', packetId, filters };
}

function readReason(reader: ByteReader, kind: ReasonPacket['kind'], level: MqttLevel): ReasonPacket | PacketError {
  if (level === 5 ? reader.remaining === 0 : isComplete(reader)) return { kind, code: 0, properties: noProperties };
  if (level < 5) return 'malformed';
  const code = reader.u8();
  const properties = readOptionalProperties(reader, kind);
  if (typeof properties === 'string') return properties;
  return isComplete(reader) ? { kind, code, properties } : 'malformed';
}

function toQos(bits: number): Qos {
  return bits === 0 ? 0 : bits === 1 ? 1 : 2;
}

/**
 * Parses the first bytes of an oversized PUBLISH. Returns `undefined` if the packet is malformed or of another type.
 */
export function readPublishStart(
  bytes: Uint8Array,
): { readonly topic: string; readonly qos: Qos; readonly packetId: number } | undefined {
  const head = bytes[0] ?? 0;
  if (head >> 4 !== 3 || (head & 6) === 6) return undefined;
  const qos = toQos((head >> 1) & 3);
  const reader = openBody(bytes);
  const topic = readString(reader);
  const packetId = qos === 0 ? 0 : reader.u16();
  return isIntact(reader) && (qos === 0 || packetId > 0) ? { topic, qos, packetId } : undefined;
}
