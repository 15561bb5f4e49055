/**
 * Negotiates the _terms_ of an MQTT connection: the limits and timeouts that result from the client's CONNECT and the
 * server's options. It also builds the CONNACK properties that announce them, and the packets whose contents depend on
 * them. Section numbers refer to the MQTT specification.
 */
import type { ConnectPacket, MqttLevel, Properties } from '../../io/mqtt/machine/packets.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { findReasonString } from '../../io/mqtt/machine/reason-strings.ts';
import { findTopicError } from '../../io/mqtt/machine/topic-filter.ts';
import { capabilitiesToProperties } from './capabilities.ts';
import type { ResolvedBrokerLimits } from './options.ts';
import { findBusTopic } from '../../io/mqtt/machine/topic-map.ts';
import { variableIntegerLength, writeReason } from '../../io/mqtt/machine/write-packet.ts';

/** The negotiated parameters of one connection. */
export interface ClientTerms {
  /** The protocol level: 3 is MQTT 3.1, 4 is MQTT 3.1.1, and 5 is MQTT 5. */
  readonly level: MqttLevel;
  /** True if the client is another broker that uses the bridge protocol of mosquitto. */
  readonly isBridge: boolean;
  readonly receiveMax: number;
  /** The largest packet that the client accepts, with its header. */
  readonly packetBytesMax: number;
  /** Number of topic aliases that the broker may use towards the client. */
  readonly topicAliasMax: number;
  /** Whether the client accepts reason strings. */
  readonly wantsReasons: boolean;
  /** True if the CONNECT looks like that of libmosquitto. See `isDisconnectOmitted`. */
  readonly mayBeLibmosquitto: boolean;
  readonly keepAliveMs: number;
  /** The client is disconnected when it has sent nothing for this long. */
  readonly silenceMs: number;
  /** How long the session outlives the connection. With 0, it ends with the connection. */
  readonly expiryMs: number;
}

/** The broker limits that determine the negotiated parameters and the CONNACK. */
type TermLimits = Pick<
  ResolvedBrokerLimits,
  'inFlightMax' | 'topicAliasMax' | 'keepAliveMaxMs' | 'idleMs' | 'sessionExpiryMaxMs' | 'qosMax' | 'retainAvailable'
>;

/** The Receive Maximum that libmosquitto sends unless its program sets another. MQTT has no field that names a library. */
const libmosquittoReceiveMax = 20;

/** The reasons of a DISCONNECT that a client cures by connecting again. */
const reconnectCodes: ReadonlySet<number> = new Set([
  codes.stopping,
  codes.useAnotherServer,
  codes.busy,
  codes.unspecified,
  codes.keepAlive,
]);

/** Negotiates the parameters of a connection from its CONNECT and the broker's limits. */
export function findTerms(packet: ConnectPacket, limits: TermLimits): ClientTerms {
  const { level, properties } = packet;
  const keepAliveMs = findKeepAlive(packet, limits);
  return {
    level,
    isBridge: packet.isBridge === true,
    receiveMax: Math.min(properties.receiveMax ?? limits.inFlightMax, limits.inFlightMax),
    packetBytesMax: properties.packetBytesMax ?? Number.POSITIVE_INFINITY,
    topicAliasMax: Math.min(properties.topicAliasMax ?? 0, limits.topicAliasMax),
    wantsReasons: level === 5 && properties.requestProblemInformation !== 0,
    mayBeLibmosquitto: properties.receiveMax === libmosquittoReceiveMax,
    keepAliveMs,
    // One and a half keep-alive periods (3.1.2.10).
    silenceMs: keepAliveMs === 0 ? limits.idleMs : keepAliveMs * 1.5,
    expiryMs: findExpiry(packet, limits.sessionExpiryMaxMs),
  };
}

/** Only MQTT 5 lets the server override the keep-alive period (3.2.2.3.14). */
function findKeepAlive({ level, keepAlive }: ConnectPacket, { keepAliveMaxMs }: TermLimits): number {
  if (level < 5) return keepAlive * 1000;
  const maxMs = Math.min(65_535_000, Math.max(1000, Math.floor(keepAliveMaxMs / 1000) * 1000));
  return keepAlive === 0 ? maxMs : Math.min(keepAlive * 1000, maxMs);
}

/** Before MQTT 5, a persistent session has no expiry of its own, so it gets the maximum. */
function findExpiry({ level, cleanStart, properties }: ConnectPacket, maxMs: number): number {
  if (level < 5) return cleanStart ? 0 : maxMs;
  return Math.min(maxMs, expiryToMs(properties.sessionExpiry ?? 0));
}

/** Converts a session expiry interval. The maximum value means that it never expires. */
export function expiryToMs(seconds: number): number {
  return seconds === 0xffff_ffff ? Number.POSITIVE_INFINITY : seconds * 1000;
}

/** Returns the reason code with which a CONNECT is refused before authentication, if any. */
export function findConnectError({ level, clientId, cleanStart, will, properties }: ConnectPacket): number | undefined {
  // A lenient reader lets these pass, but nothing could be sent to such a client.
  if (properties.receiveMax === 0 || properties.packetBytesMax === 0) return codes.protocolError;
  if (clientId.length > clientIdLengthMax) return codes.clientIdInvalid;
  // In MQTT 3.1.1, a client without an id cannot have a persistent session (3.1.3.1). MQTT 3.1 always requires an id.
  if (clientId === '' && (level === 3 || (level === 4 && !cleanStart))) return codes.clientIdInvalid;
  if (will !== undefined && !isWillUsable(will)) return codes.topicInvalid;
  return undefined;
}

function isWillUsable({ topic, properties: { responseTopic = topic } }: NonNullable<ConnectPacket['will']>): boolean {
  return (findTopicError(topic) ?? findTopicError(responseTopic)) === undefined && findBusTopic(topic) !== undefined;
}

/** Maximum length of a client id. MQTT requires servers to accept at least 23 characters. */
const clientIdLengthMax = 1024;

/** The CONNACK properties for an MQTT 5 client (3.2.2.3). A feature without a property is available. */
export function connackProperties(
  { properties, keepAlive }: ConnectPacket,
  terms: ClientTerms,
  offer: {
    readonly limits: TermLimits;
    readonly packetBytesMax: number;
    readonly assignedClientId: string | undefined;
    /** With `exclusive`, the client is at an MQTT gateway. */
    readonly devices?: { readonly exclusive?: object } | undefined;
  },
): Properties {
  const { limits, packetBytesMax, assignedClientId } = offer;
  const requestedMs = expiryToMs(properties.sessionExpiry ?? 0);
  return {
    receiveMax: limits.inFlightMax,
    ...capabilitiesToProperties(limits),
    ...(offer.devices?.exclusive && { retainAvailable: 0, subscriptionIdsAvailable: 0, sharedAvailable: 0 }),
    // The Maximum Packet Size of MQTT includes the header; the limit of the listener does not.
    packetBytesMax: packetBytesMax + 1 + variableIntegerLength(packetBytesMax),
    ...(limits.topicAliasMax === 0 ? {} : { topicAliasMax: limits.topicAliasMax }),
    ...(terms.expiryMs === requestedMs ? {} : { sessionExpiry: Math.floor(terms.expiryMs / 1000) }),
    ...(terms.keepAliveMs === keepAlive * 1000 ? {} : { serverKeepAlive: terms.keepAliveMs / 1000 }),
    ...(assignedClientId === undefined ? {} : { assignedClientId }),
  };
}

/**
 * Encodes an acknowledgement with the reason string of its first error code, if the client accepts reason strings and a
 * packet of that size (3.4.2.2.2).
 */
export function withReason(
  { wantsReasons, packetBytesMax }: ClientTerms,
  reasonCodes: readonly number[],
  write: (reason?: string) => Uint8Array,
): Uint8Array {
  const refusal = wantsReasons ? reasonCodes.find((code) => code >= 0x80) : undefined;
  const reason = refusal === undefined ? undefined : findReasonString(refusal);
  if (reason === undefined) return write();
  const packet = write(reason);
  return packet.length <= packetBytesMax ? packet : write();
}

/**
 * True if the connection is closed without a DISCONNECT. The packet exists only in MQTT 5, where it is optional, and
 * libmosquitto up to 2.0.14 never reconnects after one. So a client that may use that library gets none if it should
 * return. It misses no referral, because libmosquitto 2.0 discards the properties of a DISCONNECT. Any other client
 * that is moved gets the packet if `properties` names another broker, or has a reason that the client must learn.
 */
function isDisconnectOmitted(terms: ClientTerms, code: number, properties: Properties = {}): boolean {
  if (terms.level !== 5) return true;
  if (terms.mayBeLibmosquitto) return reconnectCodes.has(code);
  const isMoved = code === codes.stopping || code === codes.useAnotherServer;
  return isMoved && (properties.serverReference ?? properties.reasonString) === undefined;
}

/**
 * Encodes DISCONNECT, with the reason string if the client accepts it and a packet of that size. Returns `undefined`
 * without a code, if the packet is omitted, or if no packet fits.
 */
export function writeDisconnect(
  terms: ClientTerms,
  code: number | undefined,
  why: string,
  properties: Properties,
): Uint8Array | undefined {
  if (code === undefined || isDisconnectOmitted(terms, code, properties)) return undefined;
  const reason = terms.wantsReasons ? { ...properties, reasonString: why } : properties;
  const packets = [writeReason('disconnect', code, reason), writeReason('disconnect', code)];
  return packets.find(({ length }) => length <= terms.packetBytesMax);
}
