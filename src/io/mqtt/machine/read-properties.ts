import type { ByteReader } from '../../../base/bytes.js';
import { noProperties, type Properties, type UserProperty } from './packets.js';
import { isIntact, isLenient, readBinary, readString, readVariableInteger } from './read-fields.js';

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
  const found: Draft = {};
  let seen = 0;
  while (isIntact(reader) && reader.offset < end) {
    const id = readVariableInteger(reader);
    if (!allowed.has(id)) return 'malformed';
    if (id !== userPropertyId) {
      // `seen` is a bit set. The 42 ids fit into the 53 exact bits of a number, but bitwise operators cover only 32.
      const bit = 2 ** id;
      if (Math.floor(seen / bit) % 2 === 1) return 'protocol-error';
      seen += bit;
    }
    if (readProperty(reader, id, found) || isLenient(reader)) continue;
    return isIntact(reader) ? 'protocol-error' : 'malformed';
  }
  return isIntact(reader) && reader.offset === end ? found : 'malformed';
}

type Draft = { -readonly [Name in keyof Properties]: Properties[Name] } & { userProperties?: UserProperty[] };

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

/** Reads one property value into `found`. Returns false if the value is invalid. */
function readProperty(reader: ByteReader, id: number, found: Draft): boolean {
  if (id === userPropertyId) {
    (found.userProperties ??= []).push([readString(reader), readString(reader)]);
    return true;
  }
  return (
    readFlagOrNumber(reader, id, found) ??
    readConnackProperty(reader, id, found) ??
    readStringOrBytes(reader, id, found)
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
function readConnackProperty(reader: ByteReader, id: number, found: Draft): boolean | undefined {
  const flag = serverFlags.get(id);
  if (flag !== undefined) found[flag] = reader.u8();
  else if (id === 0x12) found.assignedClientId = readString(reader);
  else if (id === 0x13) found.serverKeepAlive = reader.u16();
  else if (id === 0x1a) found.responseInformation = readString(reader);
  else return undefined;
  return true;
}

/**
 * Reads a numeric property. Returns whether its value is valid, or `undefined` if `id` is not one of these properties.
 */
function readFlagOrNumber(reader: ByteReader, id: number, found: Draft): boolean | undefined {
  switch (id) {
    case 0x01:
      found.payloadFormat = reader.u8();
      return found.payloadFormat <= 1;
    case 0x02:
      found.messageExpiry = reader.u32();
      return true;
    case 0x0b:
      found.subscriptionIds = [readVariableInteger(reader)];
      return found.subscriptionIds[0] !== 0;
    case 0x11:
      found.sessionExpiry = reader.u32();
      return true;
    case 0x17:
      found.requestProblemInformation = reader.u8();
      return found.requestProblemInformation <= 1;
    case 0x18:
      found.willDelay = reader.u32();
      return true;
    case 0x19:
      found.requestResponseInformation = reader.u8();
      return found.requestResponseInformation <= 1;
    case 0x21:
      found.receiveMax = reader.u16();
      return found.receiveMax > 0;
    case 0x22:
      found.topicAliasMax = reader.u16();
      return true;
    case 0x23:
      found.topicAlias = reader.u16();
      return true;
    case 0x27:
      found.packetBytesMax = reader.u32();
      return found.packetBytesMax > 0;
    default:
      return undefined;
  }
}

/** Reads any remaining property. The id has been validated, so the default case is the Reason String (0x1f). */
function readStringOrBytes(reader: ByteReader, id: number, found: Draft): boolean {
  switch (id) {
    case 0x03:
      found.contentType = readString(reader);
      return true;
    case 0x08:
      found.responseTopic = readString(reader);
      return true;
    case 0x09:
      found.correlationData = readBinary(reader);
      return true;
    case 0x15:
      found.authMethod = readString(reader);
      return true;
    case 0x16:
      found.authData = readBinary(reader);
      return true;
    case 0x1c:
      found.serverReference = readString(reader);
      return true;
    default:
      found.reasonString = readString(reader);
      return true;
  }
}
