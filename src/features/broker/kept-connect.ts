import { ByteReader, ByteWriter } from '../../base/bytes.js';
import { findPropertiesCost, findTextCost } from '../../cluster/access/machine/quotas.js';
import type { ConnectPacket, Properties, WillFields } from '../../io/mqtt/machine/packets.js';
import { readProperties } from '../../io/mqtt/machine/read-properties.js';
import { writeProperties } from '../../io/mqtt/machine/write-packet.js';

/** The user properties of a will as bytes. As objects they would take up to twenty times as much, and in the heap. */
export interface PackedPairs {
  readonly bytes: Uint8Array;
  /** Thousands of such wills would fill the heap for which their connections are closed. */
  readonly isHeavy: boolean;
}

const lightBytesMax = 16_384;

/** A CONNECT without user properties. Nothing reads those of the packet itself; for those of its will see `packWillPairs`. */
export function withoutPairs(connect: ConnectPacket): ConnectPacket {
  const { properties, will } = connect;
  if ((properties.userProperties ?? will?.properties.userProperties) === undefined) return connect;
  return {
    ...connect,
    properties: dropPairs(properties),
    will: will && { ...will, properties: dropPairs(will.properties) },
  };
}

function dropPairs({ userProperties: _dropped, ...others }: Properties): Properties {
  return others;
}

/** `undefined` if there is no will with user properties. */
export function packWillPairs({ will }: ConnectPacket): PackedPairs | undefined {
  const userProperties = will?.properties.userProperties;
  if (userProperties === undefined) return undefined;
  const writer = new ByteWriter();
  writeProperties(writer, { userProperties });
  return { bytes: writer.take(), isHeavy: findPropertiesCost(writer.length, userProperties.length) > lightBytesMax };
}

/** The will as its client has sent it. Do not keep it. */
export function toWholeWill(will: WillFields | undefined, pairs: PackedPairs | undefined): WillFields | undefined {
  if (will === undefined || pairs === undefined) return will;
  const read = readProperties(new ByteReader(pairs.bytes), 'will');
  return typeof read === 'string' ? will : { ...will, properties: { ...will.properties, ...read } };
}

/** Rough bytes of the heap for the texts of a CONNECT. 0 for those of the usual length, which the cost of a connection includes. */
export function findConnectCost({ clientId, user, properties, will }: ConnectPacket): number {
  const { contentType, responseTopic } = will?.properties ?? {};
  return findTextCost(clientId, user, properties.authMethod, will?.topic, contentType, responseTopic);
}
