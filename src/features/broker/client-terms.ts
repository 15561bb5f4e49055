import type { ConnectPacket, MqttLevel, Properties } from '../../io/mqtt/machine/packets.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import { findReasonText } from '../../io/mqtt/machine/reason-texts.js';
import { findTopicFault } from '../../io/mqtt/machine/topic-filter.js';
import { offerToProperties } from './client-offer.js';
import type { ResolvedBrokerLimits } from './options.js';
import { findBusTopic } from '../../io/mqtt/machine/topic-map.js';
import { variableLength, writeReason } from '../../io/mqtt/machine/write-packet.js';

/** What a client and the broker agreed on for one connection. */
export interface ClientTerms {
  readonly level: MqttLevel;
  readonly isBridge: boolean;
  readonly receiveMax: number;
  /** The largest packet that the client accepts, with its header. */
  readonly packetBytesMax: number;
  /** Aliases that the broker may use. */
  readonly topicAliasMax: number;
  /** The client wants reason strings. */
  readonly wantsReasons: boolean;
  readonly keepAliveMs: number;
  readonly silenceMs: number;
  readonly expiryMs: number;
}

/** The limits from which the terms and the CONNACK follow. */
export type TermLimits = Pick<
  ResolvedBrokerLimits,
  'inFlightMax' | 'topicAliasMax' | 'keepAliveMaxMs' | 'idleMs' | 'sessionExpiryMaxMs' | 'qosMax' | 'retainAvailable'
>;

/** Works out what counts for a connection. */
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
    keepAliveMs,
    // One and a half keep-alive periods (3.1.2.10).
    silenceMs: keepAliveMs === 0 ? limits.idleMs : keepAliveMs * 1.5,
    expiryMs: findExpiry(packet, limits.sessionExpiryMaxMs),
  };
}

/** Only in MQTT 5 the server can choose the keep-alive period (3.2.2.3.14). */
function findKeepAlive({ level, keepAlive }: ConnectPacket, { keepAliveMaxMs }: TermLimits): number {
  if (level < 5) return keepAlive * 1000;
  const maxMs = Math.min(65_535_000, Math.max(1000, Math.floor(keepAliveMaxMs / 1000) * 1000));
  return keepAlive === 0 ? maxMs : Math.min(keepAlive * 1000, maxMs);
}

/** Before MQTT 5, a session without the clean flag has no end of its own. */
function findExpiry({ level, cleanStart, properties }: ConnectPacket, mostMs: number): number {
  if (level < 5) return cleanStart ? 0 : mostMs;
  return Math.min(mostMs, expiryToMs(properties.sessionExpiry ?? 0));
}

/** The greatest number means: for ever. */
export function expiryToMs(seconds: number): number {
  return seconds === 0xffff_ffff ? Number.POSITIVE_INFINITY : seconds * 1000;
}

/** Finds why a CONNECT is refused before anybody is asked; `undefined` if it is not. */
export function findConnectFault({ level, clientId, cleanStart, will }: ConnectPacket): number | undefined {
  if (clientId.length > clientIdLengthMax) return codes.clientIdInvalid;
  // Before MQTT 5, a client without an id cannot have a stored session (3.1.1, 3.1.3.1); MQTT 3.1 wants an id.
  if (clientId === '' && (level === 3 || (level === 4 && !cleanStart))) return codes.clientIdInvalid;
  if (will !== undefined && !isWillUsable(will)) return codes.topicInvalid;
  return undefined;
}

function isWillUsable({ topic, properties: { responseTopic = topic } }: NonNullable<ConnectPacket['will']>): boolean {
  return (findTopicFault(topic) ?? findTopicFault(responseTopic)) === undefined && findBusTopic(topic) !== undefined;
}

/** Longest client id. MQTT asks servers to accept 23 characters. */
const clientIdLengthMax = 1024;

/** What CONNACK tells an MQTT 5 client (3.2.2.3). Features without a property are available. */
export function connackProperties(
  { properties, keepAlive }: ConnectPacket,
  terms: ClientTerms,
  offer: {
    readonly limits: TermLimits;
    readonly packetBytesMax: number;
    readonly assignedClientId: string | undefined;
  },
): Properties {
  const { limits, packetBytesMax, assignedClientId } = offer;
  const askedMs = expiryToMs(properties.sessionExpiry ?? 0);
  return {
    receiveMax: limits.inFlightMax,
    ...offerToProperties(limits),
    // The Maximum Packet Size of MQTT includes the header; the limit of the listener does not.
    packetBytesMax: packetBytesMax + 1 + variableLength(packetBytesMax),
    ...(limits.topicAliasMax === 0 ? {} : { topicAliasMax: limits.topicAliasMax }),
    ...(terms.expiryMs === askedMs ? {} : { sessionExpiry: Math.floor(terms.expiryMs / 1000) }),
    ...(terms.keepAliveMs === keepAlive * 1000 ? {} : { serverKeepAlive: terms.keepAliveMs / 1000 }),
    ...(assignedClientId === undefined ? {} : { assignedClientId }),
  };
}

/** Writes an answer with the reason of its first refusal, if the client wants reasons and takes a packet of that size (3.4.2.2.2). */
export function withReason(
  { wantsReasons, packetBytesMax }: ClientTerms,
  answers: readonly number[],
  write: (reason?: string) => Uint8Array,
): Uint8Array {
  const refusal = wantsReasons ? answers.find((code) => code >= 0x80) : undefined;
  const reason = refusal === undefined ? undefined : findReasonText(refusal);
  if (reason === undefined) return write();
  const packet = write(reason);
  return packet.length <= packetBytesMax ? packet : write();
}

/** Writes DISCONNECT, with the reason if the client wants it and takes a packet of that size. `undefined` without a code, or if the client can get none. */
export function writeDisconnect(
  terms: ClientTerms,
  code: number | undefined,
  why: string,
  properties: Properties,
): Uint8Array | undefined {
  if (terms.level !== 5 || code === undefined) return undefined;
  const reason = terms.wantsReasons ? { ...properties, reasonString: why } : properties;
  const packets = [writeReason('disconnect', code, reason), writeReason('disconnect', code)];
  return packets.find(({ length }) => length <= terms.packetBytesMax);
}
