import type { ByteReader } from '../../../base/bytes.ts';
import { noProperties, type Properties, type UserProperty } from './packets.ts';
import { isIntact, isLenient, readBinary, readPropertyString, readVariableInteger } from './read-fields.ts';

/** The packet type that carries a property list. `will` stands for the will properties inside CONNECT. */
export type PropertyContext =
  | 'connect'
  | 'connack'
  | 'will'
  | 'publish'
  | 'acknowledge'
  | 'subscribe'
  | 'unsubscribe'
  | 'disconnect'
  | 'auth';

/** The parsed properties, or the reason for rejecting them: `malformed` (0x81) or `protocol-error` (0x82). */
export type PropertiesResult = Properties | 'malformed' | 'protocol-error';

/**
 * Reads a length-prefixed property list (MQTT 5, 2.2.2). A property that is not allowed in this packet type is
 * malformed. A duplicate property or an invalid value is a protocol error.
 */
export function readProperties(reader: ByteReader, context: PropertyContext): PropertiesResult {
  const length = readVariableInteger(reader);
  if (!isIntact(reader) || length > reader.remaining) return 'malformed';
  if (length === 0) return noProperties;
  const end = reader.offset + length;
  const allowed = isLenient(reader) ? allIds : allowedIds[context];
  const properties: MutableProperties = {};
  let seenIds = 0;
  while (isIntact(reader) && reader.offset < end) {
    const id = readVariableInteger(reader);
    if (!allowed.has(id)) return 'malformed';
    if (id !== userPropertyId) {
      // `seenIds` is a bit set. The 42 ids fit into the 53 exact bits of a number, but bitwise operators cover only 32.
      const bit = 2 ** id;
      if (Math.floor(seenIds / bit) % 2 === 1) return 'protocol-error';
      seenIds += bit;
    }
    if (readProperty(reader, id, properties) || isLenient(reader)) continue;
    return isIntact(reader) ? 'protocol-error' : 'malformed';
  }
  return isIntact(reader) && reader.offset === end ? properties : 'malformed';
}

type MutableProperties = { -readonly [Name in keyof Properties]: Properties[Name] } & {
  userProperties?: UserProperty[];
};

const userPropertyId = 0x26;

/** The property identifiers that each packet type may carry (MQTT 5, table 2-4). */
const allowedIds: Readonly<Record<PropertyContext, ReadonlySet<number>>> = {
  connect: new Set([0x11, 0x15, 0x16, 0x17, 0x19, 0x21, 0x22, 0x26, 0x27]),
  connack: new Set([
    0x11, 0x12, 0x13, 0x15, 0x16, 0x1a, 0x1c, 0x1f, 0x21, 0x22, 0x24, 0x25, 0x26, 0x27, 0x28, 0x29, 0x2a,
  ]),
  will: new Set([0x01, 0x02, 0x03, 0x08, 0x09, 0x18, 0x26]),
  publish: new Set([0x01, 0x02, 0x03, 0x08, 0x09, 0x0b, 0x23, 0x26]),
  acknowledge: new Set([0x1f, 0x26]),
  subscribe: new Set([0x0b, 0x26]),
  unsubscribe: new Set([0x26]),
  disconnect: new Set([0x11, 0x1c, 0x1f, 0x26]),
  auth: new Set([0x15, 0x16, 0x1f, 0x26]),
};

const allIds: ReadonlySet<number> = new Set(Object.values(allowedIds).flatMap((ids) => Array.from(ids)));

/** Reads one property value into `properties`. Returns false if the value is invalid. */
function readProperty(reader: ByteReader, id: number, properties: MutableProperties): boolean {
  if (id === userPropertyId) {
    const name = readPropertyString(reader);
    const value = readPropertyString(reader);
    if (name !== undefined && value !== undefined) (properties.userProperties ??= []).push([name, value]);
    return true;
  }
  return (
    readFlagOrNumber(reader, id, properties) ??
    readConnackProperty(reader, id, properties) ??
    readStringOrBytes(reader, id, properties)
  );
}

const serverFlags = new Map<number, 'qosMax' | `${'retain' | 'wildcards' | 'subscriptionIds' | 'shared'}Available`>([
  [0x24, 'qosMax'],
  [0x25, 'retainAvailable'],
  [0x28, 'wildcardsAvailable'],
  [0x29, 'subscriptionIdsAvailable'],
  [0x2a, 'sharedAvailable'],
]);

/** Reads a property that only CONNACK has. Returns `undefined` for any other id. */
function readConnackProperty(reader: ByteReader, id: number, properties: MutableProperties): boolean | undefined {
  const flag = serverFlags.get(id);
  if (flag !== undefined) properties[flag] = reader.u8();
  else if (id === 0x12) properties.assignedClientId = readPropertyString(reader) ?? '';
  else if (id === 0x13) properties.serverKeepAlive = reader.u16();
  else if (id === 0x1a) properties.responseInformation = readPropertyString(reader) ?? '';
  else return undefined;
  return true;
}

/**
 * Reads a numeric property. Returns whether its value is valid, or `undefined` if `id` is not one of these properties.
 */
function readFlagOrNumber(reader: ByteReader, id: number, properties: MutableProperties): boolean | undefined {
  switch (id) {
    case 0x01:
      properties.payloadFormat = reader.u8();
      return properties.payloadFormat <= 1;
    case 0x02:
      properties.messageExpiry = reader.u32();
      return true;
    case 0x0b:
      properties.subscriptionIds = [readVariableInteger(reader)];
      return properties.subscriptionIds[0] !== 0;
    case 0x11:
      properties.sessionExpiry = reader.u32();
      return true;
    case 0x17:
      properties.requestProblemInformation = reader.u8();
      return properties.requestProblemInformation <= 1;
    case 0x18:
      properties.willDelay = reader.u32();
      return true;
    case 0x19:
      properties.requestResponseInformation = reader.u8();
      return properties.requestResponseInformation <= 1;
    case 0x21:
      properties.receiveMax = reader.u16();
      return properties.receiveMax > 0;
    case 0x22:
      properties.topicAliasMax = reader.u16();
      return true;
    case 0x23:
      properties.topicAlias = reader.u16();
      return true;
    case 0x27:
      properties.packetBytesMax = reader.u32();
      return properties.packetBytesMax > 0;
    default:
      return undefined;
  }
}

/** Reads any remaining property. The id has been validated, so the default case is the Reason String (0x1f). */
function readStringOrBytes(reader: ByteReader, id: number, properties: MutableProperties): boolean {
  switch (id) {
    case 0x03:
      properties.contentType = readPropertyString(reader) ?? '';
      return true;
    case 0x08:
      properties.responseTopic = readPropertyString(reader) ?? '';
      return true;
    case 0x09:
      properties.correlationData = readBinary(reader);
      return true;
    case 0x15:
      properties.authMethod = readPropertyString(reader) ?? '';
      return true;
    case 0x16:
      properties.authData = readBinary(reader);
      return true;
    case 0x1c:
      properties.serverReference = readPropertyString(reader) ?? '';
      return true;
    default:
      properties.reasonString = readPropertyString(reader) ?? '';
      return true;
  }
}
