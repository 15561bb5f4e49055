/**
 * The MQTT gateway is a small listener only for devices, which stores no sessions and routes nothing between clients.
 * It reuses the broker's code for negotiating a connection and for sending commands. This file has the fixed settings
 * for that code, and the gateway's own rules for CONNECT and CONNACK.
 */
import { must } from '../../../base/assert.ts';
import type { ConnectPacket, WillFields } from '../../../io/mqtt/machine/packets.ts';
import type { ConnectResult } from '../../../io/mqtt/machine/read-connect.ts';
import { writeConnack } from '../../../io/mqtt/machine/write-packet.ts';
import type { TransportMessage } from '../../devices/api/device.ts';
import { type ClientTerms, connackProperties, type TermLimits } from '../client-terms.ts';
import type { CommandWindowOptions } from '../devices/command-window.ts';
import { withoutUserProperties } from '../compact-connect.ts';
import type { ResolvedMqttOptions } from './mqtt-options.ts';
import { isCleanString, isPublishTopic, propertiesToHeaders } from './mqtt-packets.ts';
import type { MqttReason } from './mqtt-reasons.ts';

/** The settings with which a gateway uses parts of the broker. */
export interface GatewayPreset {
  readonly limits: TermLimits & Pick<ResolvedMqttOptions, 'packetBytesMax'>;
  readonly commandWindowOptions: CommandWindowOptions;
}

/**
 * Creates the settings of a gateway, which stores no sessions or messages, and can use all packet identifiers for
 * commands.
 */
export function createGatewayPreset(options: ResolvedMqttOptions): GatewayPreset {
  return {
    limits: { ...options, sessionExpiryMaxMs: 0, topicAliasMax: 0, retainAvailable: false, qosMax: 2 },
    commandWindowOptions: {
      firstId: 1,
      reusesIds: false,
      waitingMax: options.queueMax,
      texts: {
        full: `${options.queueMax} messages already wait for the device`,
        withdrawn: 'the message was not sent, because the device had too many in flight',
        unacknowledged: 'the device disconnected before it acknowledged the message',
        unsent: 'the device disconnected before the message was sent',
      },
      refusalToText: (code) => `the device refused the message with reason code ${code}`,
    },
  };
}

/**
 * Encodes the CONNACK for an admitted client. It is the broker's CONNACK, and also names the features that a gateway
 * does not support (MQTT 5, 3.2.2.3).
 */
export function writeSuccessConnack(
  connect: ConnectPacket,
  terms: ClientTerms,
  clientId: string,
  { limits }: GatewayPreset,
): Uint8Array {
  const { packetBytesMax } = limits;
  const assignedClientId = connect.clientId === '' ? clientId : undefined;
  const properties = {
    sessionExpiry: 0,
    ...connackProperties(connect, terms, { limits, packetBytesMax, assignedClientId }),
    packetBytesMax: packetBytesMax + packetHeaderBytesMax,
    topicAliasMax: 0,
    wildcardsAvailable: 1,
    subscriptionIdsAvailable: 0,
    sharedAvailable: 0,
  };
  return must(writeConnack(connect.level, { sessionPresent: false, code: 0, properties }), 'a CONNACK');
}

/** The Maximum Packet Size of MQTT includes the header; our limit does not. */
const packetHeaderBytesMax = 5;

/** A CONNECT as it is held during the login, without the unused user properties. */
export interface DeviceConnect extends ConnectPacket {
  /** The will as a transport message. It replaces `will`. */
  readonly willMessage: TransportMessage | undefined;
}

/**
 * Returns the CONNECT, or the reason why a gateway refuses it (MQTT 3.1.1 and 5, section 3.1). A malformed packet gets
 * no response.
 */
export function validateConnect(packet: ConnectResult): DeviceConnect | MqttReason {
  if (isUnsupportedVersion(packet)) return 'version-unsupported';
  if (packet.kind === 'refused') return packet.fault === 'malformed' ? 'malformed' : 'protocol-error';
  const { level, user, password, will } = packet;
  if (user !== undefined && !isCleanString(user)) return 'malformed';
  const reason = findConnectError(packet);
  if (reason !== undefined) return reason;
  if (will !== undefined && !isPublishTopic(will.topic)) return level === 5 ? 'topic-invalid' : 'malformed';
  const stripped = withoutUserProperties({
    ...packet,
    will: undefined,
    password: password && Uint8Array.from(password),
  });
  return { ...stripped, willMessage: will && toWillMessage(will) };
}

/** True for MQTT 3.1, the bridge protocol of mosquitto and unknown versions. Only the broker supports the first two. */
function isUnsupportedVersion(packet: ConnectResult): boolean {
  return packet.level === 3 || (packet.kind === 'connect' ? packet.isBridge === true : packet.fault === 'version');
}

function findConnectError({ level, clientId, cleanStart, properties }: ConnectPacket): MqttReason | undefined {
  if (properties.authMethod !== undefined) return 'auth-method';
  // MQTT 3.1.1, 3.1.3.1: a client without an id cannot have a stored session.
  if (!isClientId(clientId) || (level === 4 && clientId === '' && !cleanStart)) return 'client-id-invalid';
  return properties.receiveMax === 0 || properties.packetBytesMax === 0 ? 'protocol-error' : undefined;
}

/** Maximum length of a client id. MQTT requires servers to accept only 23 characters, but real ids are longer. */
const clientIdLengthMax = 256;

function isClientId(clientId: string): boolean {
  return clientId.length <= clientIdLengthMax && isCleanString(clientId);
}

function toWillMessage({ topic, payload, qos, retain, properties }: WillFields): TransportMessage {
  const { headers } = propertiesToHeaders(properties.userProperties);
  return { topic, payload: Uint8Array.from(payload), qos, retain, headers };
}
