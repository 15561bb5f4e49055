import { ClusterError } from '../../base/errors.js';
import { normalizeTopic } from '../../base/topic.js';
import type { BusEvent } from '../bus/api.js';
import { isNoteTopic } from '../bus/followers.js';
import type { Payer } from './machine/quotas.js';
import type { Scope } from './scope.js';
import { toOwnName } from '../../base/tenant-names.js';

/** Says whether only nodes may write on a topic of the bus. */
export function isSystemTopic(topic: string): boolean {
  return (
    /^\/(?:audit\/console|scalebus|mqtt\/(?:\$|%24)SYS|rule\/[^/]+\/paused)(?:\/|$)/.test(topic) || isNoteTopic(topic)
  );
}

/**
 * Says whether nodes report on a topic what has happened to a device or an MQTT client, also in a tenant. Other nodes act on these events, so no login
 * publishes them. Only the link of an edge passes on those of another cluster, and marks them.
 */
export function isReportTopic(topic: string): boolean {
  return reportTopics.test(topic);
}

/** The error for a login that publishes on such a topic. No right helps. */
export function refuseReport(): ClusterError {
  return new ClusterError('unauthorized', 'only nodes say what has happened to a device or a client', { ran: false });
}

const reportTopics =
  /^(?:\/\$tenant\/[^/]+)?\/(?:mqtt-client\/|device-state\/|device\/[^/]+\/[^/]+\/(?:online|offline|(?:un)?registered|command-result)$)/;

/** Names the links that an event crossed, so that none is crossed twice. */
export const viaHeader = 'via';

/** Says whether an event has crossed the link of an edge. It then tells of another cluster, and its `source` is only the node of the link. */
export function isOfOtherCluster({ headers }: Pick<BusEvent, 'headers'>): boolean {
  return headers[viaHeader] !== undefined;
}

/** Says whether only the broker may publish on an MQTT topic. */
export function isSystemMqttTopic(topic: string): boolean {
  return topic.charCodeAt(0) === 0x24 && /^\$(?:SYS|share|queue|tenant)\//.test(topic) && !isBridgeStateTopic(topic);
}

/** The filter of the topics on which the bridges of mosquitto say whether they are connected. */
export const bridgeStateFilter = '$SYS/broker/connection/+/state';

/** Says whether a topic matches `bridgeStateFilter`. */
export function isBridgeStateTopic(topic: string): boolean {
  return /^\$SYS\/broker\/connection\/[^/]*\/state$/.test(topic);
}

/** The client id of `scalebus retained copy`, before a number. A broker knows by it that the messages are old, in each version of MQTT. */
export const copierIdStart = 'scalebus-copy-';

/** The built-in services check no rights, so they would open everything. */
export function isSystemService(service: string): boolean {
  return service.startsWith('scalebus.');
}

/** Says whether a feature keeps its own data in a stream. */
export function isSystemStream(stream: string): boolean {
  return /^(?:backlog|bridge|history|scalebus-job)\./.test(toOwnName(stream));
}

/** Says whether a feature shares its own work by a group of the bus. */
export function isSystemGroup(group: string): boolean {
  return /^(?:(?:rule|alarm|removal)\/|bridge-|scalebus\.|(?:listener|mqtt-intake|paused-rules)$)/.test(group);
}

/** Says whether a stream has the bytes of a file, and the key of its tickets. Only the rights for files open it. */
export function isFileStream(stream: unknown): boolean {
  return typeof stream === 'string' && /^scalebus-file(?:-of-hub)?\./.test(stream);
}

/** The error for a login that names such a stream. No right helps. */
export function refuseFileStream(): ClusterError {
  return new ClusterError('unauthorized', 'this stream has the bytes of a file: see scalebus file --help', {
    ran: false,
  });
}

/** The headers that each kind of sender cannot set. */
const systemHeaders = {
  /** Another cluster keeps the marks that end loops and find repetitions. */
  edge: /^(?:scalebus-(?:user|route|noted|context|forwarded\/caller)|mqtt-retainer)$/,
  /** A client may choose how MQTT delivers its message, and may be the bridge of another cluster. */
  client:
    /^(?:scalebus-(?!(?:id|via|from)$)|dead-letter-|(?:via|trace-topic|rule-hops|rule-id|mqtt-id|mqtt-publisher|mqtt-retainer)$)/,
  device: /^(?:scalebus-|dead-letter-|mqtt-|(?:via|trace-topic|rule-hops|rule-id)$)/,
} as const;

/** Who sends headers from outside. */
export type Sender = keyof typeof systemHeaders;

/** Says whether a sender cannot set a header. */
export function isSystemHeader(name: string, sender: Sender): boolean {
  return systemHeaders[sender].test(name);
}

/** The headers that a sender may set. Returns `headers` itself if it has no others. */
export function withoutSystemHeaders(
  headers: Readonly<Record<string, string>>,
  sender: Sender,
): Readonly<Record<string, string>> {
  for (const name in headers) if (isSystemHeader(name, sender)) return copyAllowed(headers, sender);
  return headers;
}

function copyAllowed(headers: Readonly<Record<string, string>>, sender: Sender): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !isSystemHeader(name, sender)));
}

/** The header with the account that a caller acts for. Only nodes can set it. */
export const userHeader = 'scalebus-user';

/** The header with the RSocket client whose call a node forwards. No HTTP header has a slash, so a program that passes those on cannot set it by accident. */
export const callerHeader = 'scalebus-forwarded/caller';

/** The header of a request for an alarm whose caller has only some devices. The way in has checked only that the key names one of them. */
export const scopedHeader = 'scalebus-scoped';

/** Adds the account to the headers of a request, if it is a command to a device or changes an alarm. A history says who did that. */
export function signRequest(
  topic: string,
  headers: Readonly<Record<string, string>>,
  account: string,
  scope: Scope,
): Readonly<Record<string, string>> {
  const isRecorded = /\/(?:alarm\/[^/]+\/[^/]+\/(?:acknowledge|clear)|device\/[^/]+\/[^/]+\/command\/[^/]+)$/;
  const normal = normalizeTopic(topic);
  if (!isRecorded.test(normal)) return headers;
  const isScoped = scope.devices !== undefined && normal.startsWith('/alarm/');
  return { ...headers, [userHeader]: account, ...(isScoped && { [scopedHeader]: '1' }) };
}

/** The header with the account that pays for a retained message. Only nodes can set it. */
export const retainerHeader = 'mqtt-retainer';

/** Adds the account to the headers of an event that a broker would retain, if a quota limits what the account retains. */
export function signEvent(
  headers: Readonly<Record<string, string>>,
  { name, quotas }: Pick<Payer, 'quotas'> & { readonly name: string },
): Readonly<Record<string, string>> {
  const isCharged = quotas.retainedBytesMax !== undefined && headers['mqtt-retain'] === '1';
  return isCharged ? { ...headers, [retainerHeader]: name } : headers;
}
