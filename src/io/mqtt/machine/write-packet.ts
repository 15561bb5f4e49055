import { ByteWriter } from '../../../base/bytes.ts';
import { textInto } from '../../../base/text.ts';
import type { MqttLevel, Properties } from './packets.ts';
import { findReturnCode } from './reason-codes.ts';

/** Writes CONNACK. Returns `undefined` for a refusal that MQTT 3.1.1 has no code for. */
export function writeConnack(level: MqttLevel, connack: Connack): Uint8Array | undefined {
  const { sessionPresent, code, properties } = connack;
  if (level === 5) {
    return frame(0x20, (writer) => {
      writer.u8(sessionPresent ? 1 : 0);
      writer.u8(code);
      writeProperties(writer, properties);
    });
  }
  const returnCode = findReturnCode(code);
  // MQTT 3.1 has no Session Present.
  return returnCode === undefined
    ? undefined
    : Uint8Array.of(0x20, 2, sessionPresent && level === 4 ? 1 : 0, returnCode);
}

export interface Connack {
  readonly sessionPresent: boolean;
  /** MQTT 5 reason code. It is translated for older clients. */
  readonly code: number;
  readonly properties: Properties;
}

/** The first byte of each acknowledgement, with its flags. */
const acknowledgeHeads = { puback: 0x40, pubrec: 0x50, pubrel: 0x62, pubcomp: 0x70 } as const;

/**
 * Writes PUBACK, PUBREC, PUBREL or PUBCOMP. On success the reason code is omitted, so the four bytes are the same in
 * all protocol versions.
 */
export function writeAcknowledgement(
  kind: keyof typeof acknowledgeHeads,
  packetId: number,
  code = 0,
  reasonString?: string,
): Uint8Array {
  const head = acknowledgeHeads[kind];
  if (code === 0) {
    // Several times faster than `Uint8Array.of`.
    const bytes = new Uint8Array(4);
    bytes[0] = head;
    bytes[1] = 2;
    bytes[2] = packetId >>> 8;
    bytes[3] = packetId;
    return bytes;
  }
  if (reasonString === undefined) return Uint8Array.of(head, 3, packetId >>> 8, packetId & 0xff, code);
  return frame(head, (writer) => {
    writer.u16(packetId);
    writer.u8(code);
    writeProperties(writer, { reasonString });
  });
}

/** Writes SUBACK, with one code for each filter. */
export function writeSuback(
  level: MqttLevel,
  packetId: number,
  granted: readonly number[],
  reasonString?: string,
): Uint8Array {
  return frame(0x90, (writer) => {
    writer.u16(packetId);
    if (level === 5) writeProperties(writer, reasonString === undefined ? {} : { reasonString });
    for (const code of granted) writer.u8(level < 5 && code >= 0x80 ? 0x80 : code);
  });
}

/** Writes UNSUBACK. Only MQTT 5 has codes in it. */
export function writeUnsuback(level: MqttLevel, packetId: number, granted: readonly number[]): Uint8Array {
  return frame(0xb0, (writer) => {
    writer.u16(packetId);
    if (level < 5) return;
    writer.u8(0);
    for (const code of granted) writer.u8(code);
  });
}

/** The PINGRESP packet, which never varies. */
export const pingresp: Uint8Array = Uint8Array.of(0xd0, 0);

/** Writes DISCONNECT or AUTH for an MQTT 5 client. */
export function writeReason(kind: 'disconnect' | 'auth', code: number, properties: Properties = {}): Uint8Array {
  return frame(kind === 'disconnect' ? 0xe0 : 0xf0, (writer) => {
    writer.u8(code);
    writeProperties(writer, properties);
  });
}

/** Scratch buffer for the body of a packet. It can be shared because writing is synchronous. */
const body = new ByteWriter(1024);

/** Builds a packet from its first header byte and a callback that writes the body. */
export function frame(head: number, write: (writer: ByteWriter) => void): Uint8Array {
  body.reset();
  write(body);
  const { length } = body;
  const start = 1 + variableIntegerLength(length);
  const bytes = new Uint8Array(start + length);
  bytes[0] = head;
  putVariableInteger(bytes, 1, length);
  bytes.set(body.view(), start);
  return bytes;
}

/** How many bytes a Variable Byte Integer takes. */
export function variableIntegerLength(value: number): number {
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  return value < 0x20_0000 ? 3 : 4;
}

/** Writes a Variable Byte Integer at `start`. Returns the offset after it. */
export function putVariableInteger(bytes: Uint8Array, start: number, value: number): number {
  let at = start;
  let rest = value;
  while (rest >= 0x80) {
    bytes[at] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
    at += 1;
  }
  bytes[at] = rest;
  return at + 1;
}

const fields = new ByteWriter(256);

/** Writes a length-prefixed property list. User properties keep their order. */
export function writeProperties(writer: ByteWriter, properties: Properties): void {
  fields.reset();
  for (const [name, id, type] of propertyList) {
    const value = properties[name];
    if (value !== undefined) writeValue(fields, id, type, value);
  }
  for (const id of properties.subscriptionIds ?? []) {
    fields.u8(0x0b);
    writeVariableInteger(fields, id);
  }
  for (const [name, value] of properties.userProperties ?? []) {
    fields.u8(0x26);
    writeString(fields, name);
    writeString(fields, value);
  }
  writeVariableInteger(writer, fields.length);
  writer.bytes(fields.view());
}

type PropertyType = 'u8' | 'u16' | 'u32' | 'text' | 'bytes';

/** The name, identifier and wire type of each property that occurs at most once. */
const propertyList: readonly (readonly [
  Exclude<keyof Properties, 'subscriptionIds' | 'userProperties'>,
  number,
  PropertyType,
])[] = [
  ['payloadFormat', 0x01, 'u8'],
  ['messageExpiry', 0x02, 'u32'],
  ['contentType', 0x03, 'text'],
  ['responseTopic', 0x08, 'text'],
  ['correlationData', 0x09, 'bytes'],
  ['sessionExpiry', 0x11, 'u32'],
  ['assignedClientId', 0x12, 'text'],
  ['serverKeepAlive', 0x13, 'u16'],
  ['authMethod', 0x15, 'text'],
  ['authData', 0x16, 'bytes'],
  ['requestProblemInformation', 0x17, 'u8'],
  ['willDelay', 0x18, 'u32'],
  ['requestResponseInformation', 0x19, 'u8'],
  ['responseInformation', 0x1a, 'text'],
  ['serverReference', 0x1c, 'text'],
  ['reasonString', 0x1f, 'text'],
  ['receiveMax', 0x21, 'u16'],
  ['topicAliasMax', 0x22, 'u16'],
  ['topicAlias', 0x23, 'u16'],
  ['qosMax', 0x24, 'u8'],
  ['retainAvailable', 0x25, 'u8'],
  ['packetBytesMax', 0x27, 'u32'],
  ['wildcardsAvailable', 0x28, 'u8'],
  ['subscriptionIdsAvailable', 0x29, 'u8'],
  ['sharedAvailable', 0x2a, 'u8'],
];

function writeValue(writer: ByteWriter, id: number, type: PropertyType, value: number | string | Uint8Array): void {
  writer.u8(id);
  if (typeof value === 'string') writeString(writer, value);
  else if (typeof value !== 'number') {
    writer.u16(value.length);
    writer.bytes(value);
  } else if (type === 'u8') writer.u8(value);
  else if (type === 'u16') writer.u16(value);
  else writer.u32(value);
}

/** Writes a UTF-8 string with a two-byte length prefix. */
export function writeString(writer: ByteWriter, text: string): void {
  const start = writer.open(2 + text.length * 3) + 2;
  const { buffer } = writer;
  let length = 0;
  // ASCII is faster without the encoder.
  for (; length < text.length && text.charCodeAt(length) < 0x80; length += 1) {
    buffer[start + length] = text.charCodeAt(length);
  }
  if (length < text.length) length = textInto(text, buffer.subarray(start));
  writer.close(start + length);
  writer.patchU16(start - 2, length);
}

function writeVariableInteger(writer: ByteWriter, value: number): void {
  const start = writer.open(4);
  writer.close(putVariableInteger(writer.buffer, start, value));
}
