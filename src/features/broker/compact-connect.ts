/** Reduces the memory of the CONNECT packet that a client retains for the lifetime of its connection. */
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { findPropertiesCost, findTextCost } from '../../cluster/access/machine/quotas.ts';
import type { ConnectPacket, Properties, WillFields } from '../../io/mqtt/machine/packets.ts';
import { readProperties } from '../../io/mqtt/machine/read-properties.ts';
import { writeProperties } from '../../io/mqtt/machine/write-packet.ts';

/**
 * The user properties of a will in encoded form. As objects they would take up to twenty times the memory, and on the
 * heap.
 */
export interface PackedUserProperties {
  readonly bytes: Uint8Array;
  /**
   * True if the decoded properties are large. When the node closes the connection to free memory, it drops such a will,
   * because publishing thousands of them would fill the heap even more.
   */
  readonly isHeavy: boolean;
}

const lightBytesMax = 16_384;

/**
 * Returns the CONNECT without user properties. Those of the packet are unused, and `packWillProperties` preserves those
 * of the will.
 */
export function withoutUserProperties(connect: ConnectPacket): ConnectPacket {
  const { properties, will } = connect;
  if ((properties.userProperties ?? will?.properties.userProperties) === undefined) return connect;
  return {
    ...connect,
    properties: dropUserProperties(properties),
    will: will && { ...will, properties: dropUserProperties(will.properties) },
  };
}

function dropUserProperties({ userProperties: _dropped, ...others }: Properties): Properties {
  return others;
}

/** Encodes the user properties of the will. Returns `undefined` if there are none. */
export function packWillProperties({ will }: ConnectPacket): PackedUserProperties | undefined {
  const userProperties = will?.properties.userProperties;
  if (userProperties === undefined) return undefined;
  const writer = new ByteWriter();
  writeProperties(writer, { userProperties });
  return { bytes: writer.take(), isHeavy: findPropertiesCost(writer.length, userProperties.length) > lightBytesMax };
}

/** Restores the will with its user properties. Do not retain the result. */
export function unpackWill(
  will: WillFields | undefined,
  pairs: PackedUserProperties | undefined,
): WillFields | undefined {
  if (will === undefined || pairs === undefined) return will;
  const read = readProperties(new ByteReader(pairs.bytes), 'will');
  return typeof read === 'string' ? will : { ...will, properties: { ...will.properties, ...read } };
}

/**
 * Estimates the heap bytes of the strings in a CONNECT. Returns 0 for strings of normal length, which the base cost of
 * a connection includes.
 */
export function findConnectCost({ clientId, user, properties, will }: ConnectPacket): number {
  const { contentType, responseTopic } = will?.properties ?? {};
  return findTextCost(clientId, user, properties.authMethod, will?.topic, contentType, responseTopic);
}
