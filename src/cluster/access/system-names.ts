/**
 * The topics, services, streams, groups and headers that scalebus reserves for itself. Nodes trust what arrives under
 * these names, so the permission checks and entry points use this file to keep callers from outside the cluster away
 * from them. It also adds the reserved headers that say which account sent a message.
 *
 * An *edge* is a node or cluster in another place that exchanges events with this one.
 */
import { ClusterError } from '../../base/errors.ts';
import { normalizeTopic } from '../../base/topic.ts';
import type { BusEvent } from '../bus/api.ts';
import { isHistoryRecordTopic } from '../bus/followers.ts';
import type { Payer } from './machine/quotas.ts';
import type { Scope } from './scope.ts';
import { toOwnName } from '../../base/tenant-names.ts';

/** Marks a dead letter of a rule that a replay has stored again. Its stream takes it beyond its limit. */
export const replayedLetterHeader = 'dead-letter-replayed';

/** Checks whether a bus topic is reserved, so that only nodes may write to it. */
export function isSystemTopic(topic: string): boolean {
  // `isHistoryRecordTopic` covers the topics on which nodes report commands and alarms to a device history.
  return (
    /^\/(?:audit\/console|scalebus|mqtt\/(?:\$|%24)SYS|rule\/[^/]+\/paused)(?:\/|$)/.test(topic) ||
    isHistoryRecordTopic(topic)
  );
}

/**
 * Checks whether a topic carries the status events that nodes publish about a device, an edge or an MQTT client, also inside a
 * tenant. Other nodes act on these events, so no login may publish them. Only the link of an edge forwards those of
 * another cluster, and it marks them with `viaHeader`.
 */
export function isNodeStatusTopic(topic: string): boolean {
  return statusTopicPattern.test(topic);
}

/** The error for a login that publishes on a topic of `isNodeStatusTopic`. No permission allows that. */
export function createStatusEventRefusal(): ClusterError {
  return new ClusterError('unauthorized', 'only nodes say what has happened to a device or a client', { ran: false });
}

const statusTopicPattern =
  /^(?:\/\$tenant\/[^/]+)?\/(?:mqtt-client\/|device-state\/|edge-state\/|device\/[^/]+\/[^/]+\/(?:online|offline|(?:un)?registered|command-result)$)/;

/** The header that lists the links an event has crossed, so that none is crossed twice. */
export const viaHeader = 'via';

/**
 * The header of a message that a rule or bridge has made from one that had crossed a link. Such a message inherits
 * `viaHeader`, which names its origin and limits the trust in its other headers. But it is a new message, so it may
 * cross each link once. Both ends of the first link remove this header.
 */
export const derivedHeader = 'scalebus-derived';

/**
 * The header of an event that a rule gets on both sides of the link that it has crossed last. It lists the names of the
 * rules that are the same on both sides. The other side makes their outputs itself, so these do not cross back. They
 * keep the header until they reach a rule that it does not list. Only the receiving link sets the list.
 */
export const bothSidesHeader = 'scalebus-both-sides';

/** Checks whether the other side of a link has run the same rule for the same cause. */
export function isRunOnBothSides(headers: BusEvent['headers'], rule: string): boolean {
  return headers[bothSidesHeader]?.split(' ').includes(rule) === true;
}

/**
 * Marks the headers that a new message has inherited, if its cause has crossed a link. `rule` names the rule that has
 * made the message. A bridge omits it.
 */
export function markAsDerived(headers: Record<string, string>, rule = ''): void {
  if (headers[viaHeader] === undefined || isRunOnBothSides(headers, rule)) return;
  if (headers[bothSidesHeader] !== undefined) delete headers[bothSidesHeader];
  headers[derivedHeader] = '1';
}

/**
 * Checks whether an event has crossed the link of an edge. It then describes another cluster, and its `source` is
 * merely the node that has the link.
 */
export function isFromOtherCluster({ headers }: Pick<BusEvent, 'headers'>): boolean {
  return headers[viaHeader] !== undefined;
}

/**
 * The header of a message that an edge or a backlog has delivered late. It has the time at which it was received,
 * in milliseconds since 1970 by the clock of this cluster. Only nodes can set it.
 */
export const receivedHeader = 'scalebus-received';

/** Returns the time in `receivedHeader`, or `undefined` for an event that was not delayed. */
export function findReceivedMs({ headers }: Pick<BusEvent, 'headers'>): number | undefined {
  const text = headers[receivedHeader];
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/**
 * The header of a message from the backlog of an edge or rule that may no longer describe the present, and of what rules
 * publish because of it. A report has it if newer ones follow. Its value is `allOutdated`, or a JSON array with a list
 * for each of those reports: the properties that it replaces. Only nodes can set it.
 */
export const outdatedHeader = 'scalebus-outdated';

/** The value of `outdatedHeader` for a message that is outdated as a whole. */
export const allOutdated = 'all';

/** Maximum length of `outdatedHeader`, which must leave space for the other headers of its event. */
export const outdatedLengthMax = 1024;

/** An event that has waited for this long may be outdated. A failover takes less. */
export const outdatedAfterMs = 30_000;

/** The stream in which an edge keeps the messages of its devices until its hub has them. */
export const outboxStream = 'scalebus-edge.outbox';

/** Checks whether only the broker may publish on an MQTT topic. */
export function isSystemMqttTopic(topic: string): boolean {
  return topic.charCodeAt(0) === 0x24 && /^\$(?:SYS|share|queue|tenant)\//.test(topic) && !isBridgeStateTopic(topic);
}

/** Filter for the topics on which Mosquitto bridges publish their connection state. */
export const bridgeStateFilter = '$SYS/broker/connection/+/state';

/** Checks whether a topic matches `bridgeStateFilter`. */
export function isBridgeStateTopic(topic: string): boolean {
  return /^\$SYS\/broker\/connection\/[^/]*\/state$/.test(topic);
}

/**
 * Prefix of the client id of `scalebus retained copy`; a number follows. The client id exists in every MQTT version,
 * and tells the broker that this client's messages are copies of old ones, and were not just sent by devices.
 */
export const copierIdPrefix = 'scalebus-copy-';

/**
 * Checks whether a service is built in. These services check no permissions, so access to them would give access to
 * everything.
 */
export function isSystemService(service: string): boolean {
  return service.startsWith('scalebus.');
}

/** Checks whether a stream holds the internal data of a feature. */
export function isSystemStream(stream: string): boolean {
  return /^(?:backlog|bridge|history|scalebus-job|scalebus-edge)\./.test(toOwnName(stream));
}

/** Checks whether a feature uses a bus group to distribute its internal work. */
export function isSystemGroup(group: string): boolean {
  return /^(?:(?:rule|alarm|removal)\/|bridge-|scalebus\.|(?:listener|mqtt-intake|paused-rules)$)/.test(group);
}

/**
 * Checks whether a hub and its edge each need an event for their own bus group of this name. Such a group consists of the
 * nodes that run one rule, one bridge or the MQTT broker.
 */
export function isPerClusterGroup(group: string): boolean {
  return /^(?:(?:rule|removal)\/|bridge-.+-(?:oldest|local-first)$|mqtt-intake$)/.test(group);
}

/**
 * Checks whether a stream holds the content of a file and the key for its signed URLs. Only the file permissions give
 * access to it.
 */
export function isFileStream(stream: unknown): boolean {
  return typeof stream === 'string' && /^scalebus-file(?:-of-hub)?\./.test(stream);
}

/** The error for a login that names the stream of a file. No permission allows that. */
export function createFileStreamRefusal(): ClusterError {
  return new ClusterError('unauthorized', 'this stream has the bytes of a file: see scalebus file --help', {
    ran: false,
  });
}

/** For each kind of sender, a pattern for the names of the headers that it cannot set. */
const systemHeaders = {
  /** An edge has the fewest restrictions, because it must set the headers that prevent loops and detect duplicates. */
  edge: /^(?:scalebus-(?:user|route|noted|context|received|late|forwarded\/caller)|mqtt-retainer)$/,
  /**
   * A client may set the `mqtt-` headers that control delivery, such as `mqtt-retain`. It may also be the bridge of
   * another cluster, which needs `scalebus-id`, `scalebus-via` and `scalebus-from`.
   */
  client:
    /^(?:scalebus-(?!(?:id|via|from)$)|dead-letter-|(?:via|trace-topic|rule-hops|rule-id|mqtt-id|mqtt-publisher|mqtt-retainer)$)/,
  device: /^(?:scalebus-|dead-letter-|mqtt-|(?:via|trace-topic|rule-hops|rule-id)$)/,
} as const;

/** A kind of sender outside the cluster. */
export type Sender = keyof typeof systemHeaders;

/** Checks whether a header is reserved, so that this kind of sender cannot set it. */
export function isSystemHeader(name: string, sender: Sender): boolean {
  return systemHeaders[sender].test(name);
}

/** Removes the headers that a sender may not set. Returns `headers` itself if there are none. */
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

/**
 * The header that names the RSocket client whose call a node forwards. No HTTP header name has a slash, so a program
 * that forwards HTTP headers cannot set it by accident.
 */
export const callerHeader = 'scalebus-forwarded/caller';

/**
 * The header that marks an alarm request from a caller who is restricted to some devices. The entry point has checked
 * only that the alarm's key names one of them.
 */
export const scopedHeader = 'scalebus-scoped';

/**
 * Adds the account to the headers of a request that commands a device or changes an alarm, so that the history can
 * record who did it.
 */
export function addUserHeader(
  topic: string,
  headers: Readonly<Record<string, string>>,
  account: string,
  scope: Scope,
): Readonly<Record<string, string>> {
  const recordedTopicPattern = /\/(?:alarm\/[^/]+\/[^/]+\/(?:acknowledge|clear)|device\/[^/]+\/[^/]+\/command\/[^/]+)$/;
  const normalizedTopic = normalizeTopic(topic);
  if (!recordedTopicPattern.test(normalizedTopic)) return headers;
  const isScoped = scope.devices !== undefined && normalizedTopic.startsWith('/alarm/');
  return { ...headers, [userHeader]: account, ...(isScoped && { [scopedHeader]: '1' }) };
}

/** The header with the account that is charged for a retained message. Only nodes can set it. */
export const retainerHeader = 'mqtt-retainer';

/**
 * Adds the account to the headers of an event that a broker would retain, if a quota limits what the account retains.
 */
export function addRetainerHeader(
  headers: Readonly<Record<string, string>>,
  { name, quotas }: Pick<Payer, 'quotas'> & { readonly name: string },
): Readonly<Record<string, string>> {
  const isCharged = quotas.retainedBytesMax !== undefined && headers['mqtt-retain'] === '1';
  return isCharged ? { ...headers, [retainerHeader]: name } : headers;
}

/** The consumer whose position says how far the dead letters of a rule have been replayed. */
export const ruleReplayConsumer = 'replay';
